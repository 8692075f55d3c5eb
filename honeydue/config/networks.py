"""Private IP ranges. Each cluster has its own network, so all clusters can use the same ranges."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Final

PRIVATE: Final = IPv4Network("10.10.0.0/16")
NODES: Final = IPv4Network("10.10.1.0/24")
"""The nodes' subnet. The last octet is 10 plus the node's number: `honeydue-2` is 10.10.1.12."""
PODS: Final = IPv4Network("10.42.0.0/16")  # PODS and SERVICES are the K3s defaults
SERVICES: Final = IPv4Network("10.43.0.0/16")
