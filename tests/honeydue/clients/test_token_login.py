"""Test token authentication, which GHCR and Docker Hub use, against Debian's docker-registry."""

from __future__ import annotations

import base64
import hashlib
import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from werkzeug.wrappers import Request, Response

from honeydue.clients.registry import (
    Credentials,
    RegistryError,
    UnsupportedError,
    find_pull_failure,
    has_permission,
)
from honeydue.release.run.pruning import prune_repository
from rehearsal.clouds.http import Listener
from rehearsal.cluster.certificates import self_signed
from rehearsal.cluster.processes import Supervised, listens
from tests.support.ports import free_port

pytestmark = pytest.mark.gate

IMAGE: Final = "acme/notes-web"
RIGHTS: Final = {"pushes": ["pull", "push", "delete"], "pulls": ["pull"], "anonymous": ["pull"]}
CERTIFICATE, KEY = self_signed("tokens", ca=True)
WRITER: Final = Credentials("registry.acme.dev", "acme", "pushes")


def signed(password: str) -> str:
    """Return a JWT as specified in https://distribution.github.io/distribution/spec/auth/jwt/."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    der = x509.load_pem_x509_certificate(CERTIFICATE).public_bytes(serialization.Encoding.DER)
    head = {"typ": "JWT", "alg": "ES256", "x5c": [base64.b64encode(der).decode()]}
    access = [{"type": "repository", "name": IMAGE, "actions": RIGHTS[password]}]
    claims = {"iss": "test", "aud": "test", "exp": int(time.time()) + 600, "access": access}
    text = ".".join(encoded(json.dumps(part).encode()) for part in (head, claims))
    key = serialization.load_pem_private_key(KEY, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    numbers = utils.decode_dss_signature(key.sign(text.encode(), ec.ECDSA(hashes.SHA256())))
    return f"{text}.{encoded(b''.join(number.to_bytes(32) for number in numbers))}"


@Request.application
def tokens(request: Request) -> Response:
    password = str(request.authorization.password) if request.authorization else "anonymous"
    if password not in RIGHTS or request.args["service"] != "test":
        return Response(status=503 if password == "outage" else 401)
    return Response(json.dumps({"token": signed(password)}))


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Unpack docker-registry. Installing it would start a server on all interfaces."""
    folder = tmp_path_factory.mktemp("docker-registry")
    download = "apt-get download docker-registry"
    script = f"{download} || {{ apt-get update && {download}; }}; dpkg -x ./*.deb ."
    subprocess.run(["sh", "-ec", script], cwd=folder, check=True)
    return folder / "usr/bin/docker-registry"


@pytest.fixture
def url(
    program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, deletes: bool
) -> Iterator[str]:
    port = free_port()
    realm = Listener(tokens).start()
    token = {"realm": realm.url, "service": "test", "issuer": "test", "rootcertbundle": "ca.pem"}
    storage = {"inmemory": {}, "delete": {"enabled": deletes}}
    config = {"storage": storage, "http": {"addr": f"127.0.0.1:{port}"}, "auth": {"token": token}}
    (tmp_path / "ca.pem").write_bytes(CERTIFICATE)
    (tmp_path / "config.yml").write_text(json.dumps({"version": "0.1", **config}))
    server = Supervised("registry", [str(program), "serve", "config.yml"], log=tmp_path / "log")
    server.start().wait_until(lambda: listens(port))
    monkeypatch.setenv("HONEYDUE_REGISTRY", f"http://127.0.0.1:{port}")
    yield f"http://127.0.0.1:{port}/v2/{IMAGE}"
    server.stop()
    realm.stop()


def push(url: str, tag: str) -> str:
    """Push an empty image, and return its name with its digest."""
    blob = json.dumps({"tag": tag}).encode()
    digest = f"sha256:{hashlib.sha256(blob).hexdigest()}"
    kind = "application/vnd.oci.image.{}.v1+json"
    config = {"mediaType": kind.format("config"), "digest": digest, "size": len(blob)}
    with httpx.Client(headers={"Authorization": f"Bearer {signed('pushes')}"}) as client:
        upload = client.post(f"{url}/blobs/uploads/").raise_for_status().headers["Location"]
        client.put(f"{upload}&digest={digest}", content=blob).raise_for_status()
        response = client.put(
            f"{url}/manifests/{tag}",
            json={"schemaVersion": 2, "config": config, "layers": []},
            headers={"Content-Type": kind.format("manifest")},
        ).raise_for_status()
    return f"{WRITER.server}/{IMAGE}@{response.headers['Docker-Content-Digest']}"


@pytest.mark.parametrize("deletes", [True])
def test_tokens_are_checked_and_images_are_found_and_pruned(url: str) -> None:
    rights = {"pushes": (True, True), "pulls": (True, False), "wrong": (False, False)}
    for token, expected in {**rights, "outage": (None, None)}.items():
        credentials = replace(WRITER, token=token)
        assert (
            has_permission(credentials, IMAGE, "read"),
            has_permission(credentials, IMAGE, "write"),
        ) == expected
    images = [push(url, tag) for tag in ("aaaaaaa", "bbbbbbb", "ccccccc", "by-hand")]
    unused = {image.rpartition("@")[2] for image in images if image != images[2]}
    prune_repository(WRITER, IMAGE, {"aaaaaaa", "ccccccc"}, unused)
    assert list(map(replace(WRITER, token="pulls").has, images)) == [False, True, True, True]
    with pytest.raises(RegistryError, match="503"):
        replace(WRITER, token="outage").has(images[1])


@pytest.mark.parametrize("deletes", [False])
def test_a_public_image_is_looked_up_without_another_registrys_token(url: str) -> None:
    image = push(url, "1.0").replace("@", ":1.0@")
    other = Credentials("gitea.acme.dev", "acme", "rejected")
    assert find_pull_failure(image, other) == ""
    assert (
        find_pull_failure(image.partition("/")[2], other) == ""
    )  # Docker Hub names omit the host.
    assert "does not have" in find_pull_failure(image[:-64] + "0" * 64, other)
    assert "denies" in find_pull_failure(image.replace("notes-web", "private"), other)
    assert "denies" in find_pull_failure(image, replace(other, server=WRITER.server))


@pytest.mark.parametrize("deletes", [False])
def test_a_registry_with_deletion_disabled_is_reported(url: str) -> None:
    digest = push(url, "aaaaaaa").rpartition("@")[2]
    with pytest.raises(UnsupportedError):
        prune_repository(WRITER, IMAGE, {"aaaaaaa"}, {digest})
