"""Test what a rollback overwrites."""

from __future__ import annotations

from fnmatch import fnmatch

from tests.support.fake_production import SECRETS, FakeProduction
from tests.support.fake_pulumi import read_config, secure

KEY = "honeydue:secrets.SECRET_KEY"


def test_a_rollback_spares_the_servers_and_saves_the_file_before_it_encrypts_old_secrets_into_it(
    prod: FakeProduction,
) -> None:
    prod.deploy("aaaaaaa", "bbbbbbb")
    prod.edit({KEY: secure("not yet deployed"), "honeydue:operator.sshCidrs": ["192.0.2.1/32"]})
    edited = read_config(prod.file)
    prod.start_services()
    prod.pulumi.during_update = lambda: prod.deploy("aaaaaaa", "bbbbbbb", "aaaaaaa")

    prod.refuses("rollback --yes", "will lose its new value of secrets.SECRET_KEY")
    assert prod.ops("rollback --yes --allow-danger") == 0

    (update,) = prod.pulumi.updates
    assert update.config == {}
    assert any(fnmatch(prod.pulumi.named("honeydue-1")["urn"], glob) for glob in update.exclude)
    assert prod.setting(KEY) == SECRETS[KEY]
    assert prod.setting("honeydue:operator") == edited["honeydue:operator"]
    (saved,) = prod.folder.glob("machine/honeydue/*.yaml")
    assert read_config(saved) == edited
