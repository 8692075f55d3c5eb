"""Test that `ops init --from` encrypts the old cluster's secrets, and only reads that cluster."""

from __future__ import annotations

import copy
import io
import json
from base64 import b64encode

import pytest

from honeydue.config.loading import checks
from honeydue.config.models.services import pre_deploy_jobs
from ops.moving import set_up
from ops.moving.values import holds_a_secret
from tests.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import read_config


def encoded(**data: str) -> dict[str, str]:
    return {key: b64encode(text.encode()).decode() for key, text in data.items()}


def test_no_possible_secret_is_imported_in_plaintext_and_a_second_import_overwrites_nothing(
    prod: FakeProduction, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    clusters = TwoClusters(prod, monkeypatch)
    old = clusters.old
    login = {"auths": {"registry.test": {"username": "admin", "password": "walnut"}}}
    old.add("secrets", "pull", data=encoded(**{".dockerconfigjson": json.dumps(login)}))
    old.add("secrets", "variables", data=encoded(GREETING="apple", KEY_PATH="/banana"))
    old.add("secrets", "files", data=encoded(motto="cherry"))
    old.add("configmaps", "files", data={"app.conf": "password: damson"})
    spec = old.objects["deployments"]["api"]["spec"]["template"]["spec"]
    spec["imagePullSecrets"] = [{"name": "pull"}]
    spec["volumes"] = [
        {"name": "secret", "secret": {"secretName": "files"}},
        {"name": "config", "configMap": {"name": "files"}},
    ]
    variables = {"API_TOKEN": "elder", "CODE": "xK9fQ2mZ", "SENTENCE": "$(GREETING) pie"}
    spec["containers"][0] |= {
        "image": f"registry.test/admin/shop:1@sha256:{0:064}",
        "envFrom": [{"secretRef": {"name": "variables"}}],
        "env": [{"name": name, "value": text} for name, text in variables.items()],
        "args": ["--password", "guava"],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("secret", "config")],
    }
    before = copy.deepcopy(old.objects)
    monkeypatch.setattr("sys.stdin", io.StringIO("\n"))  # There is no checkout to build from.

    set_up.take_over(prod.stack, str(clusters.kubeconfig))

    secrets = ("apple", "banana", "cherry", "damson", "elder", "xK9fQ2mZ", "guava", "walnut")
    prod.output = capsys.readouterr().out
    assert not prod.plaintext(*secrets, prod.setting("honeydue:inherited"))
    assert all(secret in json.dumps(read_config(prod.file)) for secret in secrets)
    assert all(old.objects[plural] == before[plural] for plural in before)

    prod.stack.settings.set("honeydue:secrets.GREETING", "rotated since", secret=True)
    set_up.take_over(prod.stack, str(clusters.kubeconfig))
    assert prod.setting("honeydue:secrets.GREETING") == "rotated since"


@pytest.mark.parametrize(
    ("host", "of_the_job", "direct"),
    [
        ("ep-a1-pooler.c-5.neon.tech", {"DB_HOST": "ep-a1.c-5.neon.tech"}, "ep-a1.c-5.neon.tech"),
        ("ep-a1-pooler.c-5.neon.tech", {}, "ep-a1.c-5.neon.tech"),
        ("pg.vendor.net", {"DB_PORT": "25060"}, "pg.vendor.net:25060"),
        ("pg.vendor.net", {}, None),
    ],
)
def test_backups_and_migrations_bypass_the_pooler_without_a_warning(
    prod: FakeProduction,
    monkeypatch: pytest.MonkeyPatch,
    host: str,
    of_the_job: dict[str, str],
    direct: str | None,
) -> None:
    clusters = TwoClusters(prod, monkeypatch)
    prod.edit({"honeydue:preset": "honeydue"})
    (prod.folder / "app/.git").mkdir(parents=True)
    (prod.folder / "app/Dockerfile").write_text("FROM scratch AS api")
    variables = {"DB_HOST": host, "POSTGRES_DB": "honeyDue", "B2_BUCKET_NAME": "honeyDueProd"}
    clusters.old.add("configmaps", "config", data=variables)
    login = {"auths": {"registry.test": {"username": "admin", "password": "walnut-tree"}}}
    clusters.old.add("secrets", "pull", data=encoded(**{".dockerconfigjson": json.dumps(login)}))
    api = clusters.old.objects["deployments"]["api"]["spec"]["template"]["spec"]
    api["imagePullSecrets"] = [{"name": "pull"}]
    api["containers"][0] |= {
        "image": f"registry.test/admin/honeydue-api:aaaaaaa@sha256:{0:064}",
        "envFrom": [{"configMapRef": {"name": "config"}}],
    }
    job = copy.deepcopy(api)
    own = [{"name": name, "value": text} for name, text in of_the_job.items()]
    job["containers"][0] |= {"args": ["migrate", "up"], "env": own}
    labels = {"job-name": "migrate"}
    template = {"metadata": {"labels": labels}, "spec": job}
    clusters.old.add(
        "jobs", "migrate", spec={"selector": {"matchLabels": labels}, "template": template}
    )

    set_up.take_over(prod.stack, str(clusters.kubeconfig))

    settings = prod.stack.settings.checked()
    assert settings.database.direct_host == direct
    assert list(checks.warnings(settings)) == []
    (migration,) = pre_deploy_jobs(settings.services)
    assert settings.values_of(migration).items() >= of_the_job.items()


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("headers", {"customRequestHeaders": {"Authorization": "Bearer words"}}),
        ("forwardAuth", {"address": "https://user:words@auth.test"}),
        ("plugin", {"bouncer": {"apiKey": "words"}}),
        ("rateLimit", {"redis": {"password": "words"}}),
    ],
)
def test_a_middleware_with_a_secret_is_not_imported(kind: str, options: dict[str, object]) -> None:
    assert holds_a_secret(kind, options)
