"""IP ranges. Each cluster has its own network, so all clusters can use the same private ones."""

from ipaddress import IPv4Network
from typing import Final

PRIVATE: Final = IPv4Network("10.10.0.0/16")
NODES: Final = IPv4Network("10.10.1.0/24")
"""The nodes' subnet. The last octet is 10 plus the node's number: `honeydue-2` is 10.10.1.12."""
PODS: Final = IPv4Network("10.42.0.0/16")  # PODS and SERVICES are the K3s defaults
SERVICES: Final = IPv4Network("10.43.0.0/16")

# https://www.cloudflare.com/ips-v4 and /ips-v6, from a mirror of 2026-02-11.
PINNED: Final = (
    "103.21.244.0/22",
    "103.22.200.0/22",
    "103.31.4.0/22",
    "104.16.0.0/13",
    "104.24.0.0/14",
    "108.162.192.0/18",
    "131.0.72.0/22",
    "141.101.64.0/18",
    "162.158.0.0/15",
    "172.64.0.0/13",
    "173.245.48.0/20",
    "188.114.96.0/20",
    "190.93.240.0/20",
    "197.234.240.0/22",
    "198.41.128.0/17",
    "2400:cb00::/32",
    "2405:8100::/32",
    "2405:b500::/32",
    "2606:4700::/32",
    "2803:f800::/32",
    "2a06:98c0::/29",
    "2c0f:f248::/32",
)
"""Cloudflare's ranges. Each run fetches the current ones, and validates them against this copy."""
