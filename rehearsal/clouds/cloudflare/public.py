"""Cloudflare's public endpoints: its IP ranges (as of November 2026) and the caller's IP."""

from typing import Final

from rehearsal.clouds.cloudflare.dialect import success
from rehearsal.clouds.http import Call, Reply, RestApi

IPV4_CIDRS: Final = (
    "173.245.48.0/20",
    "103.21.244.0/22",
    "103.22.200.0/22",
    "103.31.4.0/22",
    "141.101.64.0/18",
    "108.162.192.0/18",
    "190.93.240.0/20",
    "188.114.96.0/20",
    "197.234.240.0/22",
    "198.41.128.0/17",
    "162.158.0.0/15",
    "104.16.0.0/13",
    "104.24.0.0/14",
    "172.64.0.0/13",
    "131.0.72.0/22",
)
IPV6_CIDRS: Final = (
    "2400:cb00::/32",
    "2606:4700::/32",
    "2803:f800::/32",
    "2405:b500::/32",
    "2405:8100::/32",
    "2a06:98c0::/29",
    "2c0f:f248::/32",
)


def declare(app: RestApi) -> None:
    @app.route("GET", "/ips")
    def ips(_call: Call) -> Reply:
        return success({"ipv4_cidrs": IPV4_CIDRS, "ipv6_cidrs": IPV6_CIDRS})

    @app.route("GET", "/cdn-cgi/trace", root="")  # served by every Cloudflare host
    def trace(call: Call) -> Reply:
        return Reply(f"h=api.cloudflare.com\nip={call.state.get('caller', '203.0.113.7')}\n")

    @app.operator("PUT", "/caller/<address>")
    def change_network(call: Call) -> Reply:
        call.state["caller"] = call.matched["address"]
        return Reply({})
