"""Validators for keys and certificates. Each returns the text, or raises ValueError."""

from contextlib import suppress
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_ssh_public_key

from honeydue.config.models import validators

_UNREADABLE: Final = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


def _count_pem_blocks(text: str, label: str) -> int:
    """Count each BEGIN on a line of its own. Go and OpenSSL need that; `cryptography` does not."""
    return [line.rstrip() for line in text.split("\n")].count(f"-----BEGIN {label}-----")


def check_private_key(text: str) -> str:
    """Return the text if it is an unencrypted PKCS#8 key in PEM, or raise ValueError."""
    with suppress(*_UNREADABLE):
        if _count_pem_blocks(text, "PRIVATE KEY") and load_pem_private_key(
            text.encode(), password=None
        ):
            return text
    raise ValueError("must be the content of the whole key file, from BEGIN to END")


def check_ca_certificates(text: str) -> str:
    """Return the text if it has only PEM certificates, and at least one is a CA's.

    Raises ValueError otherwise.
    """
    found, has_a_ca = [], False
    with suppress(*_UNREADABLE):
        found = x509.load_pem_x509_certificates(text.encode())
        has_a_ca = any(map(_is_a_ca, found))
    # The library skips a private key, and a certificate that was cut off.
    if not 0 < len(found) == _count_pem_blocks(text, "CERTIFICATE") == text.count("-----BEGIN"):
        raise ValueError("must be PEM certificates only, each from BEGIN to END")
    if not has_a_ca:
        raise ValueError("is a server certificate, not a CA certificate")
    return text


def _is_a_ca(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:  # Version 1 has no extensions.
        return certificate.issuer == certificate.subject


def check_ssh_public_key(text: str) -> str:
    """Return the key without a BOM and a line ending. Raises ValueError if it is invalid."""
    line = validators.clean_ssh_key_line(text)
    with suppress(*_UNREADABLE):
        load_ssh_public_key(line.encode())
        return line
    raise ValueError("is not a whole public key: copy it again")
