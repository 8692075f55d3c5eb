from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import secret

CURRENT: Final = "server: https://203.0.113.1:6443\nserver: https://203.0.113.2:6443\nkey: new\n"
REVOKED: Final = "server: https://203.0.113.2:6443\nkey: revoked\n"
FOREIGN: Final = "server: https://192.0.2.1:6443\nkey: the only copy\n"


@pytest.fixture
def file(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(prod.folder))
    for person in ("operator", "anna"):
        prod.pulumi.resources[0]["outputs"][f"kubeconfig-{person}"] = secret(CURRENT)
    (prod.folder / ".kube").mkdir()
    return prod.folder / ".kube/honeydue-prod.yaml"


def test_an_earlier_kubeconfig_of_this_cluster_is_replaced_by_a_private_file(
    prod: FakeProduction, file: Path
) -> None:
    file.write_text(REVOKED)
    assert prod.ops("kubeconfig") == 0
    assert f"export KUBECONFIG={file}" in prod.output
    assert file.read_text() == CURRENT
    assert file.stat().st_mode & 0o777 == 0o600


def test_another_clusters_kubeconfig_is_kept(prod: FakeProduction, file: Path) -> None:
    file.write_text(FOREIGN)
    prod.refuses("kubeconfig", "belongs to another cluster")
    assert file.read_text() == FOREIGN


def test_each_listed_person_has_a_file(prod: FakeProduction, file: Path) -> None:
    assert prod.ops("kubeconfig anna") == 0
    prod.refuses("kubeconfig bob", "no kubeconfig for bob")
    assert [own.name for own in file.parent.iterdir()] == ["honeydue-prod-anna.yaml"]
