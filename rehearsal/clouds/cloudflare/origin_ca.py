"""Fakes Cloudflare's Origin CA, which signs the TLS certificates of origin servers.

The fake generates and stores its own CA, which no real client trusts. Like Cloudflare, it ignores
the CSR's subject and uses only the key and the requested hostnames. It supports only ECC keys
(`origin-ecc`).
"""

from datetime import UTC, datetime, timedelta
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import NameOID

from rehearsal.clouds.cloudflare.dialect import PAGES, page, success
from rehearsal.clouds.cloudflare.zones import register_get_and_delete, zone_of
from rehearsal.clouds.http import Call, Refusal, Reply, RestApi, State
from rehearsal.cluster.certificates import self_signed, sign

VALIDITIES: Final = (7, 30, 90, 365, 730, 1095, 5475)  # days


def declare(app: RestApi) -> None:
    missing = (404, "1101", "Failed to read certificate from Database")
    register_get_and_delete(app, "certificates", "/certificates", *missing)

    @app.route("POST", "/certificates")
    def create_certificate(
        call: Call,
        csr: str,
        hostnames: list[str],
        request_type: str,
        requested_validity: int | float | None = None,
    ) -> Reply:
        days = int(requested_validity or VALIDITIES[-1])
        if request_type != "origin-ecc" or days not in VALIDITIES:
            raise Refusal(400, "1003", f"must be origin-ecc, and valid for one of {VALIDITIES}")
        try:
            request = x509.load_pem_x509_csr(csr.encode())
        except ValueError:
            message = "Failed to parse the certificate signing request"
            raise Refusal(400, "1003", message) from None
        zones = [zone["name"] for zone in call.state["zones"].values()]
        if not hostnames or not all(_is_in(hostname, *zones) for hostname in hostnames):
            message = "This zone is either not part of your account, or you do not have access."
            raise Refusal(400, "1010", message)
        start = datetime.fromtimestamp(call.now, UTC).replace(microsecond=0)
        end = start + timedelta(days=days)
        signed = issue(call.state, request.public_key(), hostnames, (start, end))
        record = {
            "id": str(signed.serial_number),
            "certificate": signed.public_bytes(Encoding.PEM).decode(),
            "hostnames": hostnames,
            "request_type": request_type,
            "expires_on": f"{end:%Y-%m-%d %H:%M:%S} +0000 UTC",
        }
        call.state["certificates"][record["id"]] = record
        return success(record | {"csr": csr, "requested_validity": days})  # only on creation

    @app.route("GET", "/certificates", query={"zone_id", *PAGES})
    def list_certificates(call: Call) -> Reply:
        zone = zone_of(call, call.args.get("zone_id", ""))["name"]
        certificates = call.state["certificates"].values()
        return page(
            call, [c for c in certificates if any(_is_in(name, zone) for name in c["hostnames"])]
        )


def _is_in(hostname: str, *zones: str) -> bool:
    return any(f".{hostname.lower().removeprefix('*.')}".endswith(f".{zone}") for zone in zones)


def issue(
    state: State, public_key: Any, hostnames: list[str], lifetime: tuple[datetime, datetime]
) -> x509.Certificate:
    """Sign a certificate that the fake proxy accepts in `strict` mode."""
    stored = state["authorities"]
    if not stored:
        certificate, private = self_signed("Origin CA (rehearsal)", ca=True)
        stored["origin-ecc"] = {"certificate": certificate.decode(), "key": private.decode()}
    pair = stored["origin-ecc"]
    common_name = x509.NameAttribute(NameOID.COMMON_NAME, "CloudFlare Origin Certificate")
    return sign(
        load_pem_private_key(pair["key"].encode(), None),
        public_key,
        subject=x509.Name([common_name]),
        lifetime=lifetime,
        uses=("digital_signature", "key_encipherment", "client_auth", "server_auth"),
        hosts=[name.lower() for name in hostnames],
        ca_certificate=x509.load_pem_x509_certificate(pair["certificate"].encode()),
    )
