"""Official releases are downloaded where there is a network, and so never on a test machine."""

from __future__ import annotations

import hashlib
import tarfile
from pathlib import Path

import pytest

from rehearsal.tools import download, programs
from rehearsal.tools.download import Download


@pytest.mark.parametrize("listed", [True, False])
@pytest.mark.parametrize("right", [True, False])
def test_a_release_is_unpacked_only_with_the_published_checksum(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, right: bool, listed: bool
) -> None:
    archive, folder = tmp_path / "x.tar.gz", tmp_path / "folder"
    folder.mkdir()
    with tarfile.open(archive, "w:gz") as tar:
        tar.add(__file__, "pulumi/pulumi")
    digest = hashlib.sha256(archive.read_bytes() if right else b"another").hexdigest()
    sums = f"1  y.tar.gz\n{digest}  x.tar.gz\n" if listed else f"{digest}\n"
    served = {"https://r/x.tar.gz": archive.read_bytes(), "https://r/sums": sums.encode()}
    monkeypatch.setattr(download, "curl", lambda url, file: file.write_bytes(served[url]))
    assert Download("https://r/x.tar.gz", "https://r/sums", ("pulumi",)).fetch(folder) is right
    assert [file.name for file in folder.iterdir()] == ["pulumi"] * right


def test_the_versions_that_are_downloaded_are_those_that_are_built() -> None:
    for program, module in (
        (programs.PULUMI, f"github.com/pulumi/pulumi/pkg/v3 {programs.PULUMI_VERSION}"),
        (programs.KUBERNETES, f"k8s.io/kubernetes {programs.KUBERNETES_VERSION}"),
        (programs.KUBERNETES, f"go.etcd.io/etcd/server/v3 {programs.ETCD_VERSION}"),
    ):
        assert module in (program.wrapper / "go.mod").read_text()
