"""Issues certificates, as K3s does at startup from the CAs on a node's disk."""

import ipaddress
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

LIFETIME: Final = timedelta(days=365)  # as K3s: renewed at every start of a node here
USES: Final = (
    *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment"),
    *("key_agreement", "key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
)
EXTENDED_USES: Final = {
    "client_auth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "server_auth": ExtendedKeyUsageOID.SERVER_AUTH,
}


@dataclass(frozen=True)
class Pair:
    """The file paths of a certificate and its private key."""

    crt: Path
    key: Path


def sign(
    key: Any,
    public_key: Any,
    *,
    subject: x509.Name,
    lifetime: tuple[datetime, datetime],
    uses: Collection[str],
    hosts: Sequence[str] = (),
    ca_certificate: x509.Certificate | None = None,
) -> x509.Certificate:
    """Sign a certificate for `public_key` with `key`. Without a CA it is self-signed.

    `uses` contains names from USES and EXTENDED_USES.
    """
    usage = x509.KeyUsage(**{name: name in uses for name in USES})
    basic = x509.BasicConstraints(ca="key_cert_sign" in uses, path_length=None)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(ca_certificate.subject if ca_certificate else subject)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(lifetime[0])
        .not_valid_after(lifetime[1])
        .add_extension(basic, critical=True)
        .add_extension(usage, critical=True)
    )
    if extended := [EXTENDED_USES[use] for use in uses if use in EXTENDED_USES]:
        builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
    if hosts:
        names = x509.SubjectAlternativeName([_general_name(host) for host in dict.fromkeys(hosts)])
        builder = builder.add_extension(names, critical=False)
    identifier: x509.ExtensionType = (
        x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
        if ca_certificate
        else x509.SubjectKeyIdentifier.from_public_key(public_key)
    )
    return builder.add_extension(identifier, critical=False).sign(key, hashes.SHA256())


def issue(
    ca: Pair,
    target: Pair,
    *,
    name: str,
    groups: Sequence[str] = (),
    hosts: Sequence[str] = (),
    server: bool = False,
) -> Pair:
    """Write a new P-256 certificate for `name` (CN), `groups` (O) and `hosts` (SANs).

    The key has mode 0600. Every certificate is valid for client authentication.
    """
    ca_certificate = x509.load_pem_x509_certificate(ca.crt.read_bytes())
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    subject = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    subject.append(x509.NameAttribute(NameOID.COMMON_NAME, name))
    uses = ["digital_signature", "key_encipherment", "client_auth"]
    leaf = sign(
        load_pem_private_key(ca.key.read_bytes(), None),
        key.public_key(),
        subject=x509.Name(subject),
        lifetime=(
            now - timedelta(minutes=5),
            min(now + LIFETIME, ca_certificate.not_valid_after_utc),
        ),
        uses=[*uses, "server_auth"] if server else uses,
        hosts=hosts,
        ca_certificate=ca_certificate,
    )
    target.key.parent.mkdir(parents=True, exist_ok=True)
    target.key.touch(mode=0o600)
    target.key.write_bytes(_pem(key))
    target.crt.write_bytes(leaf.public_bytes(Encoding.PEM))
    return target


def self_signed(name: str, *, ca: bool) -> tuple[bytes, bytes]:
    """Return a self-signed certificate and its key, both as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    uses = ["digital_signature"]
    if ca:
        uses += ["key_cert_sign", "crl_sign"]
    certificate = sign(
        key,
        key.public_key(),
        subject=x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]),
        lifetime=(now - timedelta(minutes=5), now + timedelta(days=3650)),
        uses=uses,
        hosts=["rehearsal"],
    )
    return certificate.public_bytes(Encoding.PEM), _pem(key)


def _pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
