"""`ops init --from` and `ops move`. docs/moving-in.md explains how to delete this package later.

entry                             hooks for the other commands
routes, workloads, application    read the old, manually built cluster
pods                              runs commands in either cluster's pods
values, egress                    find the old pods' secrets and outbound ports
images, take_over, set_up         write settings that reproduce its workloads
coverage, behaviour               report what was not imported, and which responses differ
command, sides, redis, progress   move traffic, workers and Redis data
risks                             warns before a move back
json_cluster                      reads both clusters' objects as JSON
checks                            checks for `ops status` while both clusters exist
"""
