"""Where the rehearsal's programs come from. No test machine reaches their makers' sites."""

from __future__ import annotations

import hashlib
import subprocess
import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from rehearsal.home import REPOSITORY, RehearsalError
from rehearsal.tools import binaries, cache, conda, download, go
from rehearsal.tools.download import Download

URL = "https://r/x.tar.gz"
RELEASE = Download(URL, "https://r/sums", ("pulumi",))


@pytest.fixture
def served(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, bytes]:
    """What the maker's site has: an archive, and a list with its checksum."""
    with tarfile.open(tmp_path / "x.tar.gz", "w:gz") as tar:
        tar.add(__file__, "pulumi/pulumi")
    archive = (tmp_path / "x.tar.gz").read_bytes()
    checksums = f"1  y.tar.gz\n{hashlib.sha256(archive).hexdigest()}  x.tar.gz\n"
    files = {URL: archive, RELEASE.checksums: checksums.encode()}
    monkeypatch.setattr(
        download, "curl", lambda url, to: url in files and to.write_bytes(files[url])
    )
    monkeypatch.setenv("HONEYDUE_REHEARSAL_CACHE", str(tmp_path / "cache"))
    return files


@pytest.mark.usefixtures("served")
def test_a_makers_release_comes_before_conda_forge() -> None:
    cache.make(part := conda.Packages("made-up", (), (), (RELEASE,)))
    assert [file.name for file in part.bin.iterdir()] == ["pulumi"]


def test_a_wrong_checksum_is_an_error_and_starts_no_build(served: dict[str, bytes]) -> None:
    served[RELEASE.checksums] = b"00\n"
    with pytest.raises(RehearsalError, match="its maker's list says 00"):
        cache.make(replace(binaries.PULUMI, release=RELEASE))


@pytest.mark.usefixtures("served")
def test_a_pinned_checksum_counts_whatever_the_site_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "pinned").write_text(f"00  {URL}\n")
    monkeypatch.setattr(download, "PINNED", tmp_path / "pinned")
    with pytest.raises(RehearsalError, match="pinned says 00"):
        RELEASE.fetch(tmp_path / "bin")


def test_on_arm_kubernetes_comes_only_from_its_makers(
    served: dict[str, bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    served.clear()
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    with pytest.raises(RehearsalError, match=r"kubernetes-server-linux-arm64\.tar\.gz cannot be"):
        cache.make(binaries.KUBERNETES)


@pytest.mark.usefixtures("served")
def test_an_installation_that_was_killed_begins_again() -> None:
    @dataclass(frozen=True)
    class Killed(cache.Part):
        def fill(self) -> None:
            (self.bin / f"try-{len(tries)}").touch()
            tries.append(self.name)
            if len(tries) == 1:
                raise KeyboardInterrupt

    tries: list[str] = []
    with pytest.raises(KeyboardInterrupt):
        cache.make(Killed("killed"))
    for _ in range(2):
        cache.make(Killed("killed"))
    assert [file.name for file in Killed("killed").bin.iterdir()] == ["try-1"]


def test_a_go_that_is_too_old_is_named_with_where_to_get_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "go.mod").write_text("go 1.99.0\n")
    monkeypatch.setattr(go, "make", lambda _: None)
    monkeypatch.setattr(go, "_ask", lambda *_: "go1.26.3")
    with pytest.raises(RehearsalError, match=r"needs Go 1\.99\.0 or newer\n.*go\.dev"):
        go.find_go(tmp_path)


def test_the_lock_has_every_package_that_is_asked_for() -> None:
    for part in binaries.OF_CONDA:
        files = " ".join(part._locked())
        assert [s for s in part.specs if f"/{s.split('=')[0].rstrip('>')}-" not in files] == []


def test_no_committed_file_names_the_host_of_a_package_registry() -> None:
    hosts = r"anaconda\.org|pypi\.org|pythonhosted\.org|proxy\.golang\.org"
    command = ["git", "grep", "--files-with-matches", "--extended-regexp", hosts]
    assert subprocess.run(command, cwd=REPOSITORY, capture_output=True, check=False).stdout == b""


def test_the_pulumi_that_is_downloaded_is_the_one_that_is_built() -> None:
    module = f"github.com/pulumi/pulumi/pkg/v3 {binaries.PULUMI_VERSION}"
    assert module in (binaries.PULUMI.wrapper / "go.mod").read_text()
