"""Test the Pulumi CLI's installation with the real SDK and a fake download."""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Final
from unittest import mock

import pytest

from scripts.install_pulumi import install

INSTALLER: Final = rb"""#!/bin/sh -eu
[ "$1 $2 $4" = "--no-edit-path --install-root --version" ]
rm -rf "$3/bin"
mkdir -p "$3/bin"
cd "$3/bin"
printf '#!/bin/sh\necho v%s\n' "$5" | tee pulumi > pulumi-language-python
chmod +x pulumi*
"""


def test_the_cli_and_its_language_host_are_added_to_the_virtualenv_once(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/ops").touch(0o755)
    with mock.patch("urllib.request.urlopen", return_value=io.BytesIO(INSTALLER)) as download:
        install(tmp_path)
        install(tmp_path)
    download.assert_called_once()
    installed = {file.name for file in tmp_path.glob("bin/*") if os.access(file, os.X_OK)}
    assert installed == {"ops", "pulumi", "pulumi-language-python"}


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # The SDK leaves its temporary file open.
@pytest.mark.parametrize("response", [TimeoutError, io.BytesIO(b"#!/bin/sh\nexit 1")])
def test_a_failed_download_reports_the_cli_on_the_path(
    response: object,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / "pulumi").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with mock.patch("urllib.request.urlopen", side_effect=[response]):
        install(tmp_path / "venv")
    assert f"{tmp_path}/pulumi will be used" in capsys.readouterr().err
    assert not (tmp_path / "venv").exists()
