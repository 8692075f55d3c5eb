"""The expiry dates that the program knows. The heartbeat and `ops status` warn about them."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterator, Mapping

import yaml
from cryptography import x509

from honeydue.cloudflare.origin_pull import ORIGIN_PULL_CA, ORIGIN_PULL_CA_URL
from honeydue.config import versions
from honeydue.config.changes import Config, value
from honeydue.health import Expiry


def expiries(config: Config, kubeconfigs: Mapping[str, str]) -> Iterator[Expiry]:
    """Yield each of them. `kubeconfigs`: person → the text of their kubeconfig."""
    update = f"curl -o honeydue/cloudflare/origin_pull_ca.pem {ORIGIN_PULL_CA_URL} && pulumi up"
    yield Expiry("Cloudflare's origin pull CA", _last_day(ORIGIN_PULL_CA.encode()), update)
    yield Expiry(
        f"security support for {versions.NODE_IMAGE}",
        versions.NODE_IMAGE_SUPPORTED_UNTIL,
        "git pull && pulumi up && ops nodes upgrade",
    )
    if authority := value(config, "honeydue:database.ca"):
        fix = "pulumi config set --path honeydue:database.ca < NEW-CA.pem && pulumi up"
        yield Expiry("the database's CA", _last_day(authority.encode()), fix)
    for person, text in sorted(kubeconfigs.items()):
        kubeconfig = yaml.safe_load(text)
        setting = f"honeydue:kubeconfigs.{person}"
        yield Expiry(
            f"the kubeconfig of {person}",
            _last_day(b64decode(kubeconfig["users"][0]["user"]["client-certificate-data"])),
            f"pulumi config set --path {setting} {int(value(config, setting) or 1) + 1} "
            f"&& pulumi up && make kubeconfig PERSON={person}".removesuffix(" PERSON=operator"),
        )
        if person == "operator":  # All of the cluster's CAs were created together.
            pem = b64decode(kubeconfig["clusters"][0]["cluster"]["certificate-authority-data"])
            yield Expiry("the cluster's CA", _last_day(pem), "ops rebuild --new-keys")


def _last_day(pem: bytes) -> str:
    """A bundle is usable until its last certificate expires."""
    return str(max(one.not_valid_after_utc for one in x509.load_pem_x509_certificates(pem)).date())
