"""Test `make kubeconfig` with a fake Pulumi CLI."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

import pytest

from rehearsal.home import REPOSITORY
from tests.support.scripts import fake_tools

CURRENT: Final = "server: https://203.0.113.1:6443\nserver: https://203.0.113.2:6443\nkey: new\n"
REVOKED: Final = "server: https://203.0.113.2:6443\nkey: revoked\n"
FOREIGN: Final = "server: https://192.0.2.1:6443\nkey: the only copy\n"
PULUMI: Final = f"""case "$*" in
    "stack --show-name") echo prod ;;
    "stack output kubeconfig-operator --show-secrets") printf '{CURRENT}' ;;
    *) exit 1 ;;
esac"""


def make_kubeconfig(home: Path, pulumi: str = PULUMI) -> int:
    machine = {"HOME": str(home), "PATH": fake_tools(home, pulumi=pulumi)}
    done = subprocess.run(["make", "kubeconfig"], cwd=REPOSITORY, env=machine, check=False)
    return done.returncode


def existing(home: Path, text: str) -> Path:
    (home / ".kube").mkdir()
    file = home / ".kube/honeydue-prod.yaml"
    file.write_text(text)
    return file


def test_an_earlier_kubeconfig_of_this_cluster_is_replaced_by_a_private_file(
    tmp_path: Path,
) -> None:
    file = existing(tmp_path, REVOKED)
    assert make_kubeconfig(tmp_path) == 0
    assert file.read_text() == CURRENT
    assert file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("text", "pulumi"),
    [(FOREIGN, PULUMI), (REVOKED, '[ "$2" = --show-name ] && echo prod')],
    ids=["another cluster's", "Pulumi fails"],
)
def test_a_kubeconfig_is_kept_if_it_is_another_clusters_or_pulumi_fails(
    tmp_path: Path, text: str, pulumi: str
) -> None:
    file = existing(tmp_path, text)
    assert make_kubeconfig(tmp_path, pulumi) != 0
    assert file.read_text() == text
    assert list(file.parent.iterdir()) == [file]
