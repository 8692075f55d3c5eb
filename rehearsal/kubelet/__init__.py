"""Simulates each node's pods, which become ready immediately unless a fault is injected.

agent.py       one node's kubelet: it watches, and keeps a thread per pod
pod.py         a simulated pod's lifecycle and status
failures.py    the faults that can be injected into an image
invocation.py  the command, environment and volumes of a container run as a local process
addresses.py   the local processes that replace containers, and their addresses
logs.py        the kubelet's containerLogs endpoint

With IMAGES=1 the application, Redis and CoreDNS containers are real:

real.py        kubelet, containerd, kube-proxy and the policy controller, in namespaces of their own
network.py     a node's network namespace
relay.py       HTTP relays into and out of that namespace
router.py      the network between the nodes, and the database outside of it
"""
