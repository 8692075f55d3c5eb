"""The tolerant reading of the infrastructure settings."""

import json

import pytest

from honeydue.config.infrastructure import Infrastructure, read_infrastructure
from tests.support import sample
from tests.support.sample import config
from tests.support.stored_samples import VERSIONS, stored_by


@pytest.mark.parametrize("stack", ["prod", "staging"])
@pytest.mark.parametrize(
    "changes",
    [
        [],
        [config("dns.ssl", "flexible")],
        [config("dns.manageZone", False)],
        [config("dns.manageZone", "false")],
        [config("dns.ssl", "full"), config("move", {"kubeconfig": "old.yaml"})],
        [config("dns.ssl", "full"), config("move", {"kubeconfig": "old.yaml", "ssl": "flexible"})],
        [config("cluster", None)],
        [config("kubeconfigs", {"anna": 2})],
        [config("smokeTestHeader", "Authorization: Token 123abc")],
    ],
)
def test_it_agrees_with_the_validated_settings(changes: list[sample.Change], stack: str) -> None:
    settings = sample.settings(*changes, stack=stack)
    read = read_infrastructure(settings.config)

    assert read.cluster_name(stack) == settings.cluster.name
    assert read == Infrastructure(
        hcloud_token=settings.hcloud_token.get_secret_value(),
        cloudflare_token=settings.cloudflare_token.get_secret_value(),
        login_header=settings.login_header,
        zone=settings.dns.zone,
        zone_id=settings.dns.zone_id,
        ssl=settings.dns.ssl,
        manages_zone=settings.manages_zone,
        is_moving=settings.move is not None,
        given_cluster_name=read.given_cluster_name,
        lists_other_databases=bool(settings.database.others),
        given_serial_numbers=read.given_serial_numbers,
    )
    for person, number in settings.kubeconfigs.items():
        assert read.serial_number_of(person) == number


@pytest.mark.parametrize("malformed", ["two", [2], {"secure": "v1:abc"}, None])
def test_a_malformed_serial_number_counts_as_the_first(malformed: object) -> None:
    read = read_infrastructure({"honeydue:kubeconfigs": {"anna": malformed, "ben": "3"}})
    assert (read.serial_number_of("anna"), read.serial_number_of("ben")) == (1, 3)


@pytest.mark.parametrize("version", VERSIONS)
def test_it_reads_what_every_version_has_stored(version: str) -> None:
    stored = json.loads(stored_by(version)["infrastructure"])
    read = read_infrastructure(stored)
    assert read.zone_id == stored["honeydue:dns"]["zoneId"]
    assert read.cloudflare_token == stored["honeydue:cloudflareToken"]


@pytest.mark.parametrize("malformed", [None, [], [{"ssl": 1}], {"secure": "v1:abc"}, {"new": 1}])
def test_a_malformed_or_encrypted_setting_gets_its_default(malformed: object) -> None:
    names = ("dns", "cluster", "hcloudToken", "cloudflareToken", "smokeTestHeader", "unknown")
    stored = {f"honeydue:{name}": malformed for name in names}
    assert read_infrastructure(stored) == Infrastructure()


def test_its_repr_has_no_secret() -> None:
    settings = sample.settings(config("smokeTestHeader", "Authorization: Token 123abc"))
    read = read_infrastructure(settings.config)
    for secret in (read.hcloud_token, read.cloudflare_token, read.login_header, read.zone_id):
        assert secret not in repr(read)
