"""The fake `tls` provider, which generates real keys and certificates.

Encodings and extensions are those of terraform-provider-tls, which the official plugin wraps: K3s
and its API servers read them.
"""

# ruff: noqa: ARG002 - all resources share the same method signatures

import secrets
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import NameOID

from rehearsal.cluster.certificates import sign
from rehearsal.plugins.provider import Properties, Provider, Resource, Step

CURVES: Final = {"P256": ec.SECP256R1()}
SUBJECT: Final = {"commonName": NameOID.COMMON_NAME, "organization": NameOID.ORGANIZATION_NAME}


class PrivateKey(Resource):
    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        key = (
            rsa.generate_private_key(65537, step.new["rsaBits"])
            if step.new["algorithm"] == "RSA"
            else ec.generate_private_key(CURVES[step.new["ecdsaCurve"]])
        )
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        outputs = {"privateKeyPem": pem.decode(), "publicKeyPem": public.decode()}
        return secrets.token_hex(20), outputs


class CertRequest(Resource):
    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        request = x509.CertificateSigningRequestBuilder().subject_name(_subject(step.new))
        if names := [x509.DNSName(name) for name in step.new.get("dnsNames", [])]:
            request = request.add_extension(x509.SubjectAlternativeName(names), critical=False)
        signed = request.sign(_key(step.new["privateKeyPem"]), hashes.SHA256())
        return secrets.token_hex(20), {"certRequestPem": signed.public_bytes(Encoding.PEM).decode()}


class SelfSignedCert(Resource):
    """The fake `tls.SelfSignedCert` resource, which the Pulumi program uses for CAs."""

    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        key = _key(step.new["privateKeyPem"])
        return _signed(step.new, key, key.public_key(), subject=_subject(step.new))


class LocallySignedCert(Resource):
    """A certificate signed by a local CA."""

    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        request = x509.load_pem_x509_csr(step.new["certRequestPem"].encode())
        ca_certificate = x509.load_pem_x509_certificate(step.new["caCertPem"].encode())
        return _signed(
            step.new,
            _key(step.new["caPrivateKeyPem"]),
            request.public_key(),
            subject=request.subject,
            ca_certificate=ca_certificate,
        )


def _signed(inputs: Properties, *keys: Any, **about: Any) -> tuple[str, Properties]:
    start = datetime.now(UTC)
    lifetime = (start, start + timedelta(hours=inputs["validityPeriodHours"]))
    uses = ["key_cert_sign" if use == "cert_signing" else use for use in inputs["allowedUses"]]
    certificate = sign(*keys, lifetime=lifetime, uses=uses, **about)
    pem = certificate.public_bytes(Encoding.PEM).decode()
    return str(certificate.serial_number), {"certPem": pem}


def _key(pem: str) -> Any:
    return load_pem_private_key(pem.encode(), password=None)


def _subject(inputs: Properties) -> x509.Name:
    given = inputs["subject"]
    return x509.Name([x509.NameAttribute(SUBJECT[name], given[name]) for name in given])


class TlsProvider(Provider):
    resources: ClassVar = {
        "PrivateKey": PrivateKey(
            replaces={"algorithm", "ecdsaCurve", "rsaBits"},
            outputs={"privateKeyPem", "publicKeyPem"},
        ),
        "CertRequest": CertRequest(
            replaces={"privateKeyPem", "subject", "dnsNames"}, outputs={"certRequestPem"}
        ),
        "SelfSignedCert": SelfSignedCert(
            replaces={
                *("privateKeyPem", "subject", "allowedUses", "validityPeriodHours"),
                *("isCaCertificate", "setSubjectKeyId", "earlyRenewalHours"),
            },
            outputs={"certPem"},
        ),
        "LocallySignedCert": LocallySignedCert(
            replaces={
                *("certRequestPem", "caPrivateKeyPem", "caCertPem"),
                *("allowedUses", "validityPeriodHours", "earlyRenewalHours"),
            },
            outputs={"certPem"},
        ),
    }
