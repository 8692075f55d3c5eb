"""Each node's pods. They are pretended: ready at once, or failing when they are told to.

agent.py       one node's kubelet: it watches, and keeps a thread per pod
pod.py         one pretended pod's life, and what the API is told of it
failures.py    what is wrong with an image
invocation.py  what a program gets that runs in a container's place
addresses.py   which programs there are, and where they listen
logs.py        containerLogs, as the API server asks for them

With IMAGES=1 the application's, Redis' and CoreDNS' are real:

real.py        kubelet, containerd, kube-proxy and the policy controller, in namespaces of their own
network.py     such a namespace
relay.py       the ways out of it, and in
router.py      the network between the nodes, and the database outside of it
"""
