"""Runs Miniflux, a third-party application, in real containers with only the documented config."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from rehearsal import serve
from rehearsal.home import REPOSITORY, Home
from rehearsal.registry.buildkit import BuildKit
from rehearsal.registry.service import why_not
from rehearsal.tools import cache
from rehearsal.tools.go import WRAPPERS, GoProgram
from tests.e2e.setups import (
    rehearse,
    shrink,
)
from tests.support.actions import DEPLOY, SERVICES, change, output_of, set_secret, templates
from tests.support.operator import OPS, Operator
from tests.support.releases import USERS
from tests.support.user import User

MINIFLUX: Final = GoProgram("miniflux", WRAPPERS / "miniflux", "miniflux.app/v2")
# As in the official image, the binary is the CMD, and there is no ENTRYPOINT.
DOCKERFILE: Final = 'FROM scratch\nCOPY miniflux /usr/bin/miniflux\nCMD ["/usr/bin/miniflux"]\n'
REGISTRY: Final = f"127.0.0.1:{serve.REGISTRY_PORT}"


def no_application(operator: Operator) -> None:
    """Deploy a rehearsal with no application pods and none of honeyDue's settings."""
    if reason := why_not():
        pytest.skip(reason)
    shrink(operator)
    for setting in ("environment", "secrets", "database", "registry", "app", "release"):
        operator.edit(f"honeydue:{setting}", lambda _: {})
    operator.edit(SERVICES, lambda _: {"none": {"image": f"none@sha256:{'0' * 64}", "replicas": 0}})
    rehearse(operator, "--images")


pytestmark = [pytest.mark.images, pytest.mark.long, pytest.mark.production(setup=no_application)]


def documented_services(image: str) -> dict[str, Any]:
    page = (REPOSITORY / "docs/book/06-services.md").read_text()
    (block,) = (
        block for block in re.findall(r"(?s)```yaml\n(.*?)```", page) if "miniflux" in block
    )
    services: dict[str, Any] = yaml.safe_load(block)[SERVICES]
    services["miniflux"]["image"] = image
    return services


def push(operator: Operator, folder: Path) -> str:
    cache.make(MINIFLUX)
    shutil.copy(MINIFLUX.path, folder)
    (folder / "Dockerfile").write_text(DOCKERFILE)
    builder, tag = BuildKit(Home(operator.home).registry), f"{REGISTRY}/admin/miniflux:2.3.5"
    builder.build(["--provenance=false", "--push", f"--tag={tag}", str(folder)], REGISTRY)
    return f"{tag}@{builder.digest(tag)}"


def set_database(operator: Operator, name: str) -> None:
    server = {"host": "db.honeydue.test", "user": "honeydue"}
    operator.edit("honeydue:database", lambda _: {**server, "name": name})
    setting = ("--secret", "--path", "honeydue:database.password")
    operator.must("pulumi", "config", "set", *setting, typed="canary-password/@")


def test_miniflux_starts_only_after_its_migration(
    operator: Operator, tmp_path_factory: pytest.TempPathFactory
) -> None:
    services = documented_services(push(operator, tmp_path_factory.mktemp("miniflux")))
    pre_deploy_job = services["miniflux"].pop("preDeploy")
    operator.edit(SERVICES, lambda _: services)
    set_database(operator, "honeydue")
    assert "database schema is not up to date" in output_of(operator, *DEPLOY, code=3)

    operator.edit(SERVICES, lambda _: services)
    change(operator, {"miniflux": {"preDeploy": pre_deploy_job}})
    set_database(operator, "missing")
    failed = output_of(operator, *DEPLOY, code=3)
    assert re.search(r'(?s)preDeploy of miniflux failed.*"missing" does not exist', failed)
    assert "canary-password" not in failed
    assert "miniflux" not in templates(operator)

    set_database(operator, "honeydue")
    output_of(operator, *DEPLOY)
    assert "Sign In - Miniflux" in User(operator).request("news.honeydue.test").text
    assert templates(operator).keys() == {"miniflux"}, "no Redis"
    (container,) = templates(operator)["miniflux"]["spec"]["containers"]
    assert "Ref" not in json.dumps([container["env"], container.get("envFrom")]), "only the file"

    use_it(operator)

    kubectl = ("kubectl", "-n", "honeydue")
    operator.must(*kubectl, "create", "job", "now", "--from=cronjob/cleanup")
    operator.must(*kubectl, "wait", "job/now", "--for=condition=Complete", "--timeout=5m")
    assert re.search("cleanup +last succeeded", output_of(operator, *OPS, "status"))


def use_it(operator: Operator) -> None:
    """Create a user, read the logs, and add basic auth and a rate limit."""
    user, host, run = User(operator), "news.honeydue.test", (*OPS, "run", "miniflux", "--")
    with operator.terminal(*run, "/usr/bin/miniflux", "-create-admin") as terminal:
        terminal.wait_for("waiting for input")
        terminal.wait_for("Password", typed="anna\r")
        text = terminal.wait_for("Created new admin user", typed="her-password\r")
        assert terminal.process.wait() == 0
    assert "her-password" not in text
    result = operator.run(*run, "/usr/bin/miniflux", "-no-such-flag")
    assert (result.code, result.out.count("not defined: -no-such-flag")) == (2, 1), result.text
    with operator.terminal(*run, "/usr/bin/miniflux", "-version") as terminal:
        assert terminal.wait_for("\n").strip()
        assert terminal.process.wait() == 0
    assert "cannot be started" in output_of(operator, *run, "/bin/nothing", code=1)

    with user.browser(host) as browser:
        form = re.findall(r'name="(csrf)" value="(.*?)"', browser.get("/").text)
        credentials = {"username": "anna", "password": "her-password", **dict(form)}
        assert browser.post("/login", data=credentials).status_code == 302
    lines = output_of(operator, *OPS, "logs", "miniflux", "--grep", "authenticated successfully")
    assert "username=anna" in lines

    set_secret(operator, "API_USERS", USERS)
    middlewares = [
        {"path": "/v1", "basicAuth": {"secret": "API_USERS"}},
        {"path": "/login", "rateLimit": {"average": 1, "period": "1h", "burst": 1}},
    ]
    change(operator, {"miniflux": {"middlewares": middlewares}})
    output_of(operator, *DEPLOY)
    assert 'realm="traefik"' in user.request(host, path="/v1/me").headers["WWW-Authenticate"]
    assert [user.request(host, "POST", "/login").status_code for _ in range(12)][-1] == 429
    assert user.statuses(12, host) == {200}
