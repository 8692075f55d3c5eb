"""The private address ranges. Each cluster has a network of its own, so all can have the same."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Final

PRIVATE: Final = IPv4Network("10.10.0.0/16")
NODES: Final = IPv4Network("10.10.1.0/24")
"""A part of it. A node's address is host 10 + its number."""
PODS: Final = IPv4Network("10.42.0.0/16")  # these two are K3s's own defaults
SERVICES: Final = IPv4Network("10.43.0.0/16")
