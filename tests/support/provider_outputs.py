"""Simulated provider outputs for the resources declared with the `sample` settings."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from typing import Any

from honeydue.images.request import BuildRequest
from tests.support.recording import Recorded


def images(resource: Recorded) -> dict[str, str]:
    """Return simulated build output, with a digest derived from each service."""
    tool, *_, argument = shlex.split(resource.inputs["create"])
    if tool == "printf":
        return dict(json.loads(argument)["images"])
    request = BuildRequest.read(argument)
    digits = {"api": "a", "worker": "b", "admin": "c"}
    return {
        image.service: f"{request.name(image)}@sha256:{digits.get(image.service, 'd') * 64}"
        for image in request.images
    }


def vendor(resource: Recorded) -> Mapping[str, Any]:
    """Return the simulated provider outputs for a resource."""
    kind = resource.type.rpartition(":")[2]
    if kind == "Command" and resource.name.startswith("release"):
        # what honeydue/images/build.py prints
        return {"stdout": json.dumps({"images": images(resource), "built": 0})}
    if resource.type.startswith("kubernetes:") and kind == "Ingress":
        return {"id": "{namespace}/{name}".format_map(resource.inputs["metadata"])}
    if kind == "PrimaryIp":
        (number,) = re.findall(r"-(\d+)-ipv", resource.name)
        ipv4 = resource.inputs["type"] == "ipv4"
        return {"ipAddress": f"203.0.113.{number}" if ipv4 else f"2001:db8:{number}::"}
    outputs: dict[str, Mapping[str, Any]] = {
        "PrivateKey": {
            "privateKeyPem": f"canary-private-key {resource.name}\n",
            "publicKeyPem": f"public key {resource.name}\n",
        },
        "SelfSignedCert": {"certPem": f"certificate {resource.name}\n"},
        "LocallySignedCert": {"certPem": f"certificate {resource.name}\n"},
        "CertRequest": {"certRequestPem": "request\n"},
        "OriginCaCertificate": {"certificate": "origin certificate\n"},
        "RandomPassword": {"result": f"canary-password-{resource.name}"},
    }
    return outputs.get(kind, {})
