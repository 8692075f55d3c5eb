"""Test how the rehearsal installs tools. Test machines cannot reach upstream sites."""

from __future__ import annotations

import hashlib
import json
import subprocess
import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from rehearsal.home import REPOSITORY, RehearsalError
from rehearsal.tools import binaries, cache, conda, download, go
from rehearsal.tools.download import Download

BAD_CHECKSUM = "0" * 64


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HONEYDUE_REHEARSAL_CACHE", str(tmp_path / "cache"))


@pytest.fixture
def release(tmp_path: Path) -> Download:
    """Fake an upstream site with a directory that holds an archive and checksums."""
    archive, checksums = tmp_path / "x.tar.gz", tmp_path / "sums"
    with tarfile.open(archive, "w:gz") as tar:
        tar.add(__file__, "pulumi/pulumi")
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    checksums.write_text(f"{BAD_CHECKSUM}  y.tar.gz\n{digest}  x.tar.gz\n")
    return Download(archive.as_uri(), checksums.as_uri(), ("pulumi",))


def test_an_upstream_release_is_preferred_to_conda_forge(release: Download) -> None:
    cache.make(part := conda.Packages("made-up", (), (), (release,)))
    assert [file.name for file in part.bin.iterdir()] == ["pulumi"]


def test_a_wrong_checksum_is_an_error_and_starts_no_build(
    release: Download, tmp_path: Path
) -> None:
    (tmp_path / "sums").write_text(BAD_CHECKSUM)
    with pytest.raises(RehearsalError, match=f"upstream checksum list specifies {BAD_CHECKSUM}"):
        cache.make(replace(binaries.PULUMI, release=release))


def test_a_failed_download_is_an_error_and_starts_no_build(
    release: Download, tmp_path: Path
) -> None:
    (tmp_path / "x.tar.gz").unlink()
    with pytest.raises(RehearsalError, match=r"x\.tar\.gz could not be downloaded: curl"):
        cache.make(replace(binaries.PULUMI, release=release))


@pytest.mark.parametrize("page", [b"", b"\n", b"<!DOCTYPE html><p>Blocked</p>", b"\xff\xfe"])
def test_a_web_page_instead_of_checksums_means_upstream_is_unreachable(
    release: Download, tmp_path: Path, page: bytes
) -> None:
    (tmp_path / "sums").write_bytes(page)
    assert not release.is_reachable()


def test_an_interrupted_download_starts_no_build(
    release: Download, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "curl").write_text("#!/bin/sh\nkill -INT $$\n")
    (tmp_path / "curl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(KeyboardInterrupt):
        cache.make(replace(binaries.PULUMI, release=release))


def test_a_pinned_checksum_overrides_the_published_one(
    release: Download, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "pinned").write_text(f"# A comment.\n\n{BAD_CHECKSUM}  {release.archive}\n")
    monkeypatch.setattr(download, "PINNED", tmp_path / "pinned")
    with pytest.raises(RehearsalError, match=f"pinned specifies {BAD_CHECKSUM}"):
        release.fetch(tmp_path / "bin")


@pytest.mark.parametrize(
    "line", [f"{BAD_CHECKSUM[1:]}  https://a.test/b", BAD_CHECKSUM, "<<<<<<< HEAD"]
)
def test_a_damaged_pin_is_an_error_and_not_a_missing_pin(
    release: Download, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    (tmp_path / "pinned").write_text(f"# A comment.\n{line}\n")
    monkeypatch.setattr(download, "PINNED", tmp_path / "pinned")
    with pytest.raises(RehearsalError, match=r"line 2 of .*pinned is not a SHA-256"):
        release.fetch(tmp_path / "bin")


def test_on_arm_kubernetes_comes_only_from_upstream(
    release: Download, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    absent = Download("etcd-{arch}.tar.gz", (tmp_path / "absent").as_uri(), ("etcd",))
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    with pytest.raises(RehearsalError, match=r"etcd-arm64\.tar\.gz cannot be reached"):
        cache.make(replace(binaries.KUBERNETES, releases=(release, absent)))
    monkeypatch.setattr(Download, "is_reachable", lambda _: False)
    with pytest.raises(RehearsalError, match=r"kubernetes-server-linux-arm64\.tar\.gz cannot be"):
        cache.make(binaries.KUBERNETES)


def test_on_arm_each_tool_gets_its_locked_version_if_that_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    offered = [("redis", "8.1"), ("redis", "8.3"), ("traefik", "3.7.1"), ("traefik", "3.7.2")]
    build = {"build": "0", "build_number": 0}
    files = {
        f"{name}-{version}-0.conda": {"name": name, "version": version, **build}
        for name, version in offered
    }
    for system, packages in (("linux-aarch64", files), ("noarch", {})):
        (tmp_path / system).mkdir()
        (tmp_path / system / "repodata.json").write_text(json.dumps({"packages.conda": packages}))
    monkeypatch.setattr(conda, "CHANNEL", tmp_path.as_uri())
    locked = [
        conda._record(f"linux-64/{package}-0.conda {BAD_CHECKSUM}")
        for package in ("redis-8.2", "traefik-3.7.1")
    ]
    solved = conda._solve_for_arm(("redis=8", "traefik=3.7"), locked)
    assert {record.file_name for record in solved} == {"redis-8.3-0.conda", "traefik-3.7.1-0.conda"}


def test_a_tool_missing_from_the_cache_is_reinstalled(release: Download) -> None:
    cache.make(part := conda.Packages("made-up", (), ("pulumi",), (release,)))
    (part.bin / "pulumi").unlink()
    cache.make(part)
    assert (part.bin / "pulumi").exists()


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


def test_an_outdated_go_is_reported_with_a_download_link(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "go.mod").write_text("go 1.99.0\n")
    monkeypatch.setattr(go, "make", lambda _: None)
    monkeypatch.setattr(go, "_go_env", lambda *_: "go1.26.3")
    with pytest.raises(RehearsalError, match=r"requires Go 1\.99\.0 or newer\n.*go\.dev"):
        go.find_go(tmp_path)


def test_the_lock_file_has_every_required_package() -> None:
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
