"""A build uses only the files of its commit, and mounts each of its secrets."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest

from honeydue.production.images.request import Image
from tests.support.workspace import STAGES, Workspace

KEY: Final = "NEXT_SERVER_ACTIONS_ENCRYPTION_KEY"
MOUNT: Final = f"RUN --mount=type=secret,id={KEY},env={KEY} npm run build\n"
ADMIN: Final = Image(service="admin", target="admin")


def has_pushed(workspace: Workspace) -> bool:
    return any("push=true" in call for call in workspace.calls)


@pytest.fixture
def outside(tmp_path: Path) -> Path:
    """A folder beside the checkout, with a file that was never committed."""
    folder = tmp_path / "elsewhere"
    (folder / "site").mkdir(parents=True)
    (folder / "Dockerfile").write_text(STAGES)
    (folder / ".env").write_text("never committed")
    return folder


@pytest.mark.parametrize(
    ("link", "target", "image", "setting"),
    [
        ("web", ".", replace(ADMIN, context="web", dockerfile="web/Dockerfile"), "context"),
        ("apps", ".", replace(ADMIN, context="apps/site"), "context"),
        ("Dockerfile.web", "Dockerfile", replace(ADMIN, dockerfile="Dockerfile.web"), "dockerfile"),
        ("Dockerfile.web", "deleted", replace(ADMIN, dockerfile="Dockerfile.web"), "dockerfile"),
    ],
)
def test_a_link_out_of_the_commit_is_refused(
    workspace: Workspace, outside: Path, *, link: str, target: str, image: Image, setting: str
) -> None:
    (workspace.app / link).symlink_to(outside / target)
    workspace.custom_images = [image]
    errors = workspace.run(workspace.commit()).stderr
    assert f"honeydue:services.admin.build.{setting}" in errors
    assert "leads out of the commit" in errors
    assert not any("buildx build" in call for call in workspace.calls)


def test_a_link_within_the_commit_is_built(workspace: Workspace) -> None:
    (workspace.app / "site").mkdir()
    (workspace.app / "site/Dockerfile").symlink_to("../Dockerfile")
    (workspace.app / "web").symlink_to("site")
    workspace.custom_images = [replace(ADMIN, context="web", dockerfile="web/Dockerfile")]
    assert workspace.prints(workspace.commit())["warnings"] == []


@pytest.fixture
def with_a_secret(workspace: Workspace) -> Workspace:
    workspace.environment[f"BUILD_SECRET_{KEY}"] = "canary"
    workspace.custom_images = [replace(ADMIN, secrets=[KEY])]
    return workspace


@pytest.mark.parametrize(
    "dockerfile",
    [
        f"{STAGES}ARG {KEY}\nRUN npm run build\n",
        STAGES + MOUNT.replace(f"id={KEY}", "id=key"),
        f"FROM scratch AS unused\n{MOUNT}{STAGES}",
    ],
    ids=["as an argument", "under another ID", "in another stage"],
)
def test_a_secret_that_no_step_mounts_is_refused_until_the_fix_is_followed(
    with_a_secret: Workspace, dockerfile: str
) -> None:
    workspace = with_a_secret
    (workspace.app / "Dockerfile").write_text(dockerfile)
    errors = workspace.run(workspace.commit()).stderr
    assert f"{KEY} of honeydue:services.admin.build.secrets does not reach the stage" in errors
    assert not has_pushed(workspace)

    (workspace.app / "Dockerfile").write_text(f"{STAGES}{errors.split('`')[1]} npm run build\n")
    assert workspace.prints(workspace.commit())["warnings"] == []


def test_a_secret_that_production_was_built_with_blocks_no_hotfix(with_a_secret: Workspace) -> None:
    workspace = with_a_secret
    workspace.custom_images = [replace(ADMIN, secrets=[KEY], optional_secrets=[KEY])]
    (warning,) = workspace.prints()["warnings"]
    assert f"--mount=type=secret,id={KEY}" in warning


def test_neither_blocks_a_rebuild(with_a_secret: Workspace, outside: Path) -> None:
    workspace = with_a_secret
    (workspace.app / "web").symlink_to(outside)
    workspace.custom_images = [replace(ADMIN, context="web", secrets=[KEY])]
    workspace.options = {"is_rebuild": True}
    of_the_link, of_the_secret = workspace.prints(workspace.commit())["warnings"]
    assert "leads out of the commit" in of_the_link
    assert KEY in of_the_secret
