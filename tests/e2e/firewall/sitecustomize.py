"""Enforces the fake Hetzner firewall for the API port, in each Python process of a shell.

Put this directory on PYTHONPATH. It needs no root, and leaves the machine's own firewall alone.
Pulumi's providers are not covered, but `ops` and the program always connect before they do.
"""

import json
import os
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

CLOUDS = Path(os.environ["HONEYDUE_REHEARSAL_HOME"], "clouds")


def is_allowed() -> bool:
    address = ip_address(json.loads((CLOUDS / "cloudflare.json").read_text())["caller"])
    firewalls = json.loads((CLOUDS / "hetzner.json").read_text())["firewalls"].values()
    rules = [rule for one in firewalls for rule in one["rules"] if rule["port"] == "6443"]
    return any(address in ip_network(cidr) for rule in rules for cidr in rule["source_ips"])


def drop_blocked_connections(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.connect" and arguments[1][1] == 6443 and not is_allowed():
        raise TimeoutError("timed out")


sys.addaudithook(drop_blocked_connections)
