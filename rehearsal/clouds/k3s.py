"""A fake of K3s's channel server and release checksums, served with the fake Hetzner API."""

from typing import Final
from urllib.parse import quote

from rehearsal.clouds.http import Call, Reply, RestApi

RELEASES: Final = {
    "v1.34.10+k3s1": "e63a3511b2603fd1436a1ea8d228348a3b47334b45024801d41a8c0e2d22e8c4",
    "v1.35.8+k3s1": "35" * 32,  # Its checksum is made up.
    "v1.36.5+k3s1": "d73847bcd3c5fccef0115b372e2f9a91f3032dc84bbf71518a4617565294d313",
    "v1.36.6+k3s1": "66ceb8e67edfa547195135d74783bfadc2ecc04a91059e90ae5f70a3dbc98c15",
    "v1.37.2+k3s1": "37" * 32,  # The channel `stable`. Its checksum is made up.
}


def declare(app: RestApi) -> None:
    @app.operator("GET", "/v1-release/channels/<name>")
    def channel(call: Call) -> Reply:
        name = call.matched["name"]
        versions = [
            version for version in RELEASES if name in ("stable", version.rpartition(".")[0])
        ]
        if not versions:
            return Reply("not found", 404)
        reply = Reply("", 302)
        reply.location = f"https://github.com/k3s-io/k3s/releases/tag/{quote(versions[-1])}"
        return reply

    @app.operator("GET", "/k3s-io/k3s/releases/download/<version>/sha256sum-amd64.txt")
    def checksums(call: Call) -> Reply:
        if checksum := RELEASES.get(call.matched["version"]):
            return Reply(f"{'0' * 64}  k3s-airgap-images-amd64.tar\n{checksum}  k3s\n")
        return Reply("Not Found", 404)
