"""Starts a command with listening sockets, as systemd's socket activation does.

    python activation.py '{"web": ["127.1.0.2", 80]}' COMMAND…

A socket stays in the network namespace that created it. Traefik can therefore listen on this
machine's loopback while it runs in a node's namespace, and dial pods over the real pod network.
"""

import json
import os
import socket
import sys

FIRST_DESCRIPTOR = 3


def main() -> None:
    addresses, command = json.loads(sys.argv[1]), sys.argv[2:]
    for descriptor, address in enumerate(addresses.values(), FIRST_DESCRIPTOR):
        os.dup2(socket.create_server(tuple(address)).detach(), descriptor)
        os.set_inheritable(descriptor, True)
    os.environ["LISTEN_PID"] = str(os.getpid())
    os.environ["LISTEN_FDS"] = str(len(addresses))
    os.environ["LISTEN_FDNAMES"] = ":".join(addresses)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
