"""Test the Pulumi CLI's installation with a fake download. A forged CLI would get every secret."""

from __future__ import annotations

import io
import os
import tarfile
from hashlib import sha256
from pathlib import Path
from typing import Final

import httpx
import pytest

from honeydue.clients.pulumi.cli import supported_version
from honeydue.errors import OpsError
from honeydue.ops import cli
from honeydue.ops.commands import install_pulumi
from honeydue.ops.commands.install_pulumi import install

ARCHIVE: Final = f"pulumi-v{supported_version()}-darwin-arm64.tar.gz"
CHECKSUMS: Final = f"pulumi-{supported_version()}-checksums.txt"
WRONG: Final = f"{'0' * 64}  {ARCHIVE}\n".encode()


@pytest.fixture
def release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, bytes]:
    """Provide the files of a release for a Mac, of which no checksum is pinned."""
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz") as archive:
        for name in ("pulumi", "pulumi-language-python"):
            member = tarfile.TarInfo(f"pulumi/{name}")
            member.mode = 0o755
            archive.addfile(member)
    checksum = sha256(content.getvalue()).hexdigest()
    files = {ARCHIVE: content.getvalue(), CHECKSUMS: f"{checksum}  {ARCHIVE}\n".encode()}

    def get(url: str, **_: object) -> httpx.Response:
        body = files.get(url.rpartition("/")[2])
        return httpx.Response(200 if body else 404, content=body, request=httpx.Request("GET", url))

    monkeypatch.setattr(httpx, "get", get)
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    monkeypatch.setattr("platform.machine", lambda: "arm64")
    monkeypatch.setattr(install_pulumi, "PINS", tmp_path / "pins")
    (tmp_path / "pins").touch()
    (tmp_path / "bin").mkdir()
    return files


@pytest.mark.parametrize("is_pinned", [False, True])
def test_the_cli_and_its_language_host_are_added_to_the_virtualenv_once(
    release: dict[str, bytes], tmp_path: Path, capsys: pytest.CaptureFixture[str], is_pinned: bool
) -> None:
    if is_pinned:
        (tmp_path / "pins").write_bytes(release.pop(CHECKSUMS))
    (tmp_path / "bin/ops").touch(0o755)
    install(tmp_path)
    install(tmp_path)
    assert capsys.readouterr().out.count("downloading") == 1
    installed = {file.name for file in tmp_path.glob("bin/*") if os.access(file, os.X_OK)}
    assert installed == {"ops", "pulumi", "pulumi-language-python"}


@pytest.mark.parametrize(
    ("pins", "published"), [(WRONG, None), (b"", WRONG), (b"", b"a login page")]
)
def test_an_unverified_archive_is_not_installed(
    release: dict[str, bytes], tmp_path: Path, pins: bytes, published: bytes | None
) -> None:
    (tmp_path / "pins").write_bytes(pins)
    if published:
        release[CHECKSUMS] = published
    with pytest.raises(OpsError, match="checksum"):
        install(tmp_path)
    assert not any(tmp_path.rglob("pulumi*"))


@pytest.mark.parametrize("missing", [ARCHIVE, CHECKSUMS])
def test_a_failed_download_fails_the_command_even_with_another_cli_on_the_path(
    release: dict[str, bytes],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    missing: str,
) -> None:
    (tmp_path / "pulumi").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sys.prefix", str(tmp_path / "venv"))
    monkeypatch.setattr("signal.signal", lambda *_: None)
    del release[missing]
    assert cli.main(["install-pulumi"]) == 1
    assert "could not be downloaded" in capsys.readouterr().err
    assert not (tmp_path / "venv").exists()
