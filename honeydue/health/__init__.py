"""The rules that decide whether production is healthy, as pure functions.

Deploys, `ops status` and the heartbeat (the in-cluster monitoring pod) all use them. The heartbeat
mounts this package, suggest.py and cronsim into a plain Python image, so no other package can be
imported. Kubernetes objects are therefore passed as JSON. docs/reference/deploys.md has the
thresholds.
"""
