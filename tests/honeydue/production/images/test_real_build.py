"""`python -m honeydue.production.images.build` with the real buildx, BuildKit and Gitea."""

from __future__ import annotations

import json
import os
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import pytest

from honeydue.clients import registry
from honeydue.clients.registry import Credentials
from honeydue.production.images import tags
from honeydue.production.images.buildx import BUILDER, find_dropped_inputs
from honeydue.production.images.request import READER, REQUEST, SECRET, BuildRequest, Image
from rehearsal import images
from rehearsal.home import REPOSITORY, Home
from rehearsal.registry.gitea import PASSWORD, PULL_TOKEN, USER
from rehearsal.registry.service import Forge
from tests.support.workspace import request

pytestmark = pytest.mark.gate

NO_CHECKOUT: Final = "/nowhere"
DOCKERFILE: Final = """\
ARG GO_IMAGE
FROM $GO_IMAGE AS build
COPY . /src
RUN mkdir /out && for name in api worker admin; do cat /src/$name/*.go > /out/$name; done
FROM scratch AS api
COPY --from=build /out/api /api
FROM scratch AS worker
COPY --from=build /out/worker /worker
FROM scratch AS admin
COPY --from=build /out/admin /admin
"""
"""The sample's stages without its compiler, which takes minutes. tests/e2e builds the original."""


@dataclass(frozen=True)
class Operator:
    app: Path
    prefix: str  # image name prefix
    environment: dict[str, str]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            words, cwd=REPOSITORY, env=self.environment, capture_output=True, text=True, check=False
        )

    def release(self, commit: str, *digests: str, app: str = "") -> dict[str, str]:
        done = self.try_release(commit, *digests, app=app)
        assert done.returncode == 0, done.stderr
        images: dict[str, str] = json.loads(done.stdout)["images"]
        return images

    def try_release(
        self, commit: str, *digests: str, app: str = ""
    ) -> subprocess.CompletedProcess[str]:
        return self.build(request(commit, self.prefix, app or str(self.app), digests, {}))

    def build(self, wanted: str) -> subprocess.CompletedProcess[str]:
        return self.run(
            "env", f"{REQUEST}={wanted}", sys.executable, "-m", "honeydue.production.images.build"
        )

    def commit(self, *words: str) -> str:
        who = ("-c", "user.name=test", "-c", "user.email=test@honeydue.test")
        git = ("git", "-C", str(self.app), *who)
        if words:
            self.run(*git, "commit", "--quiet", "--all", "--no-gpg-sign", "--message", "x", *words)
        return self.run(*git, "rev-parse", "--short", "HEAD").stdout.strip()

    def edit(self, file: str) -> str:
        """Commit an edit and return the new commit."""
        page = self.app / file
        page.write_text(page.read_text().replace("honeyDue", "honeyDue again"))
        return self.commit("--allow-empty")


@pytest.fixture(scope="module")
def operator(forge: Forge, forge_home: Home) -> Operator:
    """Set up the build environment. trivy is fake, so images are not scanned."""
    images.prepare(forge_home)
    (images.app_folder(forge_home) / "Dockerfile").write_text(DOCKERFILE)
    images.commit(forge_home, "Compile nothing")
    images.write_docker(forge_home, forge.build_args)
    environment = os.environ | {
        "PATH": f"{forge_home.programs}:{os.environ['PATH']}",
        "DOCKER_AUTH_CONFIG": Credentials(forge.server, USER, PASSWORD).docker_config,
        READER: Credentials(forge.server, USER, PULL_TOKEN).docker_config,
        "HONEYDUE_REGISTRY": f"http://{forge.server}",
    }
    return Operator(images.app_folder(forge_home), f"{forge.server}/{USER}/honeydue", environment)


@pytest.fixture(autouse=True)
def _use_this_registry(forge: Forge, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HONEYDUE_REGISTRY", f"http://{forge.server}")


def digests(released: dict[str, str]) -> list[str]:
    return [image.partition("@")[2] for image in released.values()]


def test_a_release_is_reused_and_only_changed_services_get_new_images(
    operator: Operator,
) -> None:
    first = operator.commit()
    before = operator.release(first)
    after = operator.release(operator.edit("api/main.go"))
    assert {service for service in after if after[service] != before[service]} == {"api"}
    assert operator.release(first, *digests(before), app=NO_CHECKOUT) == before


def test_a_changed_file_of_a_public_image_is_recent_and_newer_than_its_predecessor(
    operator: Operator, forge: Forge, tmp_path: Path
) -> None:
    """Go's file server responds with "304 Not Modified" unless a file is newer."""

    def date(image: str) -> float:
        (tmp_path / "Dockerfile").write_text(f"FROM {image}\n")
        output = tmp_path / image.rpartition(":")[2]
        forge.builder.build(["--output", f"type=local,dest={output}", str(tmp_path)], forge.server)
        return (output / "admin").stat().st_mtime

    before = operator.release(operator.commit())
    time.sleep(1)  # A layer stores whole seconds.
    edited_at = int(time.time())
    after = operator.release(operator.edit("admin/main.go"))
    assert date(before["admin"]) < edited_at <= date(after["admin"]) <= time.time()
    assert operator.release(operator.commit("--allow-empty")) == after


def test_a_deleted_image_without_hosts_is_rebuilt_with_the_same_digest(
    operator: Operator, forge: Forge
) -> None:
    release = operator.edit("api/main.go")
    before = operator.release(release)
    credentials = Credentials(forge.server, USER, PASSWORD)
    assert credentials.has(before["api"])
    assert credentials.request("DELETE", f"/v2/{USER}/honeydue-api/manifests/{release}").is_success
    assert not credentials.has(before["api"])
    assert operator.release(release, *digests(before)) == before
    assert credentials.has(before["api"])


def test_an_image_that_is_a_month_old_survives_another_build_of_its_commit(
    operator: Operator, forge: Forge, forge_home: Home
) -> None:
    """If its tag is pushed again, Gitea keeps a new image, but deletes an old one."""
    commit = operator.commit("--allow-empty")

    def build(target: str) -> str:
        image = Image(service="api", target=target, options_hash="0123456789")
        wanted = BuildRequest(
            commit=commit, prefix=f"{operator.prefix}-old", checkout=str(operator.app), setting="",
            images=[image],
        )  # fmt: skip
        return str(json.loads(operator.build(wanted.as_json()).stdout)["images"]["api"])

    old = build("api")
    with closing(sqlite3.connect(forge_home.registry / "gitea/data/gitea.db")) as gitea, gitea:
        for table in ("package_version", "package_file", "package_blob"):
            gitea.execute(f"UPDATE {table} SET created_unix = created_unix - 30 * 86400")
    new = build("worker")

    credentials, repository = Credentials(forge.server, USER, PULL_TOKEN), old.partition("@")[0]
    assert old != new
    assert (credentials.has(old), credentials.has(new)) == (True, True)
    newest = tags.find_newest_tag(credentials.tags(repository), commit, "0123456789")
    assert new.endswith(credentials.digest_of(repository, newest))


def test_gitea_reports_token_permissions(forge: Forge) -> None:
    def rights(token: str) -> list[Any]:
        credentials = Credentials(forge.server, USER, token)
        image = f"{USER}/honeydue-api"
        return [
            registry.has_permission(credentials, image, "read"),
            registry.has_permission(credentials, image, "write"),
        ]

    assert rights(PASSWORD) == [True, True]
    assert rights(PULL_TOKEN) == [True, False]
    assert rights("another-token") == [False, False]


def test_an_invalid_token_is_reported(operator: Operator) -> None:
    server = operator.prefix.partition("/")[0]
    invalid = Credentials(server, USER, "wrong-token").docker_config
    outsider = Operator(
        operator.app, operator.prefix, operator.environment | {"DOCKER_AUTH_CONFIG": invalid}
    )
    assert "honeydue:registry.token" in outsider.try_release(operator.commit()).stderr


def test_a_failed_step_is_reported_without_its_build_secret(
    operator: Operator,
) -> None:
    (operator.app / "Dockerfile.private").write_text(
        "ARG GO_IMAGE\nFROM $GO_IMAGE AS private\n"
        "RUN --mount=type=secret,id=TOKEN,env=TOKEN,required "
        'echo "fatal: not a git repository: $TOKEN"; exit 128\n'
        "FROM scratch AS incomplete\nCOPY nothing /\n"
    )
    operator.run("git", "-C", str(operator.app), "add", "--all")
    commit = operator.commit("--allow-empty")
    with_token = replace(operator, environment=operator.environment | {SECRET + "TOKEN": "canary"})

    def build_output(target: str) -> str:
        secrets = ["TOKEN"] if target == "private" else []
        image = Image(
            service="web", target=target, dockerfile="Dockerfile.private", secrets=secrets
        )
        wanted = BuildRequest(
            commit=commit, prefix=operator.prefix, checkout=str(operator.app), setting="",
            images=[image],
        )  # fmt: skip
        return with_token.build(wanted.as_json()).stderr

    private = build_output("private")
    assert "not a git repository: [secret]" in private
    assert "canary" not in private
    assert "the build of web failed in Dockerfile.private, at [private 2/2] RUN" in private
    assert "at [incomplete 1/1] COPY nothing /" in build_output("incomplete")


@pytest.mark.parametrize(
    ("text", "reaches"),
    [
        ("ARG X\nFROM scratch AS app", False),
        ("ARG X\nFROM scratch AS app\nARG X", True),
        ("ARG X\nFROM scratch AS b1\nFROM b$X AS app", True),
        ("FROM scratch AS b\nARG X\nFROM scratch AS app", False),
        ("FROM scratch AS b\nARG X\nFROM b AS c\nFROM scratch AS app\nCOPY --from=c / /", True),
        ("FROM scratch AS b\nONBUILD ARG X\nFROM b AS app", True),
    ],
)
def test_the_builder_reports_which_arguments_reach_a_stage(
    operator: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, reaches: bool
) -> None:
    monkeypatch.setenv("PATH", operator.environment["PATH"])
    monkeypatch.setenv("BUILDX_BUILDER", BUILDER)
    (tmp_path / "Dockerfile").write_text(text)
    image = Image(
        service="app", target="app", arguments={"X": "1", "Y": "2", "https_proxy": "none"}
    )
    assert find_dropped_inputs(tmp_path, image).arguments == (["Y"] if reaches else ["X", "Y"])


def test_the_builder_reports_which_secrets_reach_a_stage(
    operator: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", operator.environment["PATH"])
    monkeypatch.setenv("BUILDX_BUILDER", BUILDER)
    (tmp_path / "Dockerfile").write_text(
        "FROM scratch AS unused\nRUN --mount=type=secret,id=ELSEWHERE make\n"
        "FROM scratch AS b\nRUN --mount=type=secret,id=VARIABLE,env=OTHER make\n"
        "RUN --mount=type=secret,target=/run/FILE make\n"
        "FROM scratch AS app\nARG ARGUMENT\nCOPY --from=b / /\n"
    )
    secrets = ["ELSEWHERE", "VARIABLE", "FILE", "ARGUMENT"]
    image = Image(service="app", target="app", secrets=secrets)
    assert find_dropped_inputs(tmp_path, image).secrets == ["ELSEWHERE", "ARGUMENT"]
