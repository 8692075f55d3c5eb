"""`ops init --from` and `ops move`. docs/moving-in.md says how to delete this folder afterwards.

entry                             what the other commands know of it
routes, workloads, application    read the old cluster, which was set up by hand
images, take_over, set_up         write the settings with which the new one runs the same
subtraction, behaviour            name what is left out, and what answers differently
command, sides, redis, progress   move users, workers and Redis
json_cluster                      both clusters' objects, as JSON
checks                            what `status` asks while both clusters exist
"""
