"""The request path in a rehearsal: Cloudflare's proxy, Traefik on each node, the pod.

    user ─https→ edge (127.0.0.1:<the home's port>) ─http(s)→ Traefik (a node's 127.x address)
         ─SOCKS→ pods ─http→ the pod's process, or a simulated response

    edge.py      the fake Cloudflare proxy: origin selection and error pages
    chart.py     Traefik's values → its DaemonSet, whose pods the nodes' kubelets run
    pods.py      routes pod IPs to local processes
    routing.py   connects these parts in the rehearsal daemon

Traefik is real.
"""
