"""Which findings of the scan block a release (invariant 19), with a fake trivy."""

from __future__ import annotations

import os
import shutil
from typing import Final

import pytest

from tests.support.workspace import PREFIX, Workspace

OLD: Final = "sha256:" + "0" * 64
SKIP: Final = "To deploy unscanned images, rerun the command with HONEYDUE_NO_SCAN=1\n"


@pytest.fixture(autouse=True)
def _in_production(workspace: Workspace) -> None:
    deployed = {service: f"{PREFIX}-{service}@{OLD}" for service in ("api", "admin")}
    workspace.options = {"deployed": deployed}


def scans(workspace: Workspace) -> list[str]:
    return [call.split()[-1] for call in workspace.calls if call.startswith("trivy")]


def test_a_vulnerability_that_production_has_too_is_one_warning(workspace: Workspace) -> None:
    workspace.vulnerabilities = [("-admin", "CVE-1", "16.3.3"), ("-admin", "CVE-2", "")]
    assert workspace.prints()["warnings"] == [
        "admin has critical vulnerabilities: CVE-1 (already in production); CVE-2 (no fix yet)"
    ]
    assert [image for image in scans(workspace) if OLD in image] == [f"{PREFIX}-admin@{OLD}"]


def test_one_error_lists_what_all_images_add(workspace: Workspace) -> None:
    api = workspace.images()["api"]
    workspace.vulnerabilities = [("honeydue-", "CVE-1", "5.9.0"), (api, "CVE-2", "5.9.1")]
    done = workspace.run()
    assert done.returncode == 1
    assert [line.split() for line in done.stderr.splitlines() if "CVE-" in line] == [
        ["api", "CVE-2", "pgx", "v5.7.1,", "fixed", "in", "5.9.1"],
        ["worker", "CVE-1", "pgx", "v5.7.1,", "fixed", "in", "5.9.0"],  # It is a new service.
    ]
    assert done.stderr.endswith(SKIP)


def test_every_finding_is_new_if_the_deployed_image_cannot_be_scanned(workspace: Workspace) -> None:
    workspace.vulnerabilities = [("-admin", "CVE-1", "16.3.3")]
    workspace.fails = {OLD: (1, "MANIFEST_UNKNOWN")}
    assert workspace.run().returncode == 1


@pytest.mark.parametrize("code", [1, 3])
def test_a_scan_that_cannot_run_offers_the_skip(workspace: Workspace, code: int) -> None:
    workspace.fails = {"trivy": (code, "failed to download vulnerability DB")}
    done = workspace.run()
    assert done.returncode == 1
    assert "| failed to download vulnerability DB" in done.stderr
    assert done.stderr.endswith(SKIP)


def test_a_misspelled_expiry_is_found_before_the_build_but_blocks_no_rebuild(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(workspace.folder)
    (workspace.folder / "trivyignore.yaml").write_text("vulnerabilities: [{id: A, expires: 1}]")
    assert "trivyignore.yaml is invalid: A has the unknown key" in workspace.run().stderr
    assert workspace.calls == []
    workspace.options["scan"] = "advisory"
    assert workspace.images()


def test_a_missing_trivy_is_found_before_the_build_unless_the_scan_need_not_pass(
    workspace: Workspace,
) -> None:
    (workspace.folder / "bin/trivy").unlink()
    os.symlink(str(shutil.which("git")), workspace.folder / "bin/git")
    workspace.environment["PATH"] = str(workspace.folder / "bin")
    errors = workspace.run().stderr
    assert "brew install trivy" in errors
    assert errors.endswith(SKIP)
    assert workspace.calls == []
    for scan in ("advisory", "skipped"):
        workspace.options["scan"] = scan
        assert workspace.prints()["warnings"]


def test_the_result_lists_the_unscanned_images_until_they_are_built_again(
    workspace: Workspace,
) -> None:
    workspace.options = {"scan": "skipped"}
    skipped = workspace.prints()
    assert (skipped["unscanned"], scans(workspace)) == (["api", "worker", "admin"], [])
    workspace.options = {"unscanned": skipped["unscanned"]}
    digests = [image.partition("@")[2] for image in skipped["images"].values()]
    assert workspace.prints("", *digests)["unscanned"] == skipped["unscanned"]
    assert workspace.prints("", *digests[:2])["unscanned"] == ["api", "worker"]


def test_an_image_that_could_not_be_scanned_is_listed_as_unscanned(workspace: Workspace) -> None:
    workspace.options = {"scan": "advisory"}
    workspace.vulnerabilities = [("api", "CVE-2026-1", "5.9.0")]
    workspace.fails = {f"--exit-code 3 {PREFIX}-worker": (1, "failed to download vulnerability DB")}
    assert workspace.prints()["unscanned"] == ["worker"]
