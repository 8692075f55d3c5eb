"""`ops init --from` reads an old cluster of an unknown shape, on a real API server."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import pytest
import yaml

from honeydue.clients.kubernetes.client import Kubernetes
from honeydue.config.loading.parsing import parse
from honeydue.config.models.settings import Settings
from honeydue.config.models.variables import fingerprint
from honeydue.local.waiting import wait_until
from ops.moving import images
from ops.moving.application import OldApplication
from ops.moving.coverage import CoverageReport
from ops.moving.json_cluster import JsonCluster
from ops.moving.pods import RunningContainer
from ops.moving.take_over import TakeOver
from rehearsal import moving as rehearsals
from rehearsal.traffic.definitions import definitions
from tests.support import sample

pytestmark = pytest.mark.gate

HOST = "myhoneydue.com"
SHAPES = Path(__file__).with_name("other_shapes.yaml")


class Result(NamedTuple):
    old: OldApplication
    imported: TakeOver
    settings: Settings


@pytest.fixture(scope="module")
def result(own_kubeconfig: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Result]:
    folder = tmp_path_factory.mktemp("take-over")
    (folder / "kubeconfig").write_text(own_kubeconfig)

    def kubectl(*words: str, typed: str = "") -> bool:
        command = ["kubectl", f"--kubeconfig={folder}/kubeconfig", "--namespace=shapes", *words]
        return not subprocess.run(command, input=typed, text=True, check=False).returncode

    system = yaml.safe_load_all(rehearsals.OBJECTS[0].read_text())
    kinds = [*definitions(), *(o for o in system if o["kind"] == "CustomResourceDefinition")]
    assert kubectl("create", "namespace", "shapes")
    assert kubectl("apply", "--server-side", "--force-conflicts", "-f-", typed=yaml.dump_all(kinds))
    apply = ("apply", f"--filename={SHAPES}")
    assert not wait_until(lambda: [] if kubectl(*apply) else ["the new kinds are not served"], 120)
    assert kubectl("wait", "deployments", "--all", "--for=condition=Available", "--timeout=5m")
    config: dict[str, Any] = {"honeydue:dns": {"zone": HOST}}
    with (
        mock.patch.object(images, "ask", return_value=""),
        mock.patch.object(RunningContainer, "variables", return_value={}),  # There is no `cat`.
    ):
        old = OldApplication(JsonCluster(Kubernetes(own_kubeconfig)), [HOST], tls=False)
        imported = TakeOver(
            old, images.ImageSources(old, folder / "infra", ""), [HOST], config, "prod"
        )
        own = {
            "services": imported.services,
            "environment": imported.environment,
            "secrets": imported.secrets,
        }
        yield Result(old, imported, parse("prod", {**sample.CONFIG, **own}))


def test_each_workload_becomes_a_service(result: Result) -> None:
    services = result.settings.services
    assert list(services) == ["shop", "celery", "identity", "invoices", "migrate"]
    assert str(services["shop"].image).startswith("ghcr.io/somebody/shop:2.1@sha256:")
    assert (services["shop"].port, services["shop"].replicas) == (8080, 2)
    assert services["identity"].hosts == (f"{HOST}/login",)
    assert services["identity"].healthcheck == "/health/ready"
    assert services["invoices"].schedule == "0 0 * * *"
    assert [(m.kind, m.path) for m in services["shop"].middlewares] == [("basicAuth", "/staff")]
    assert result.imported.workers == {"celery": "celery", "invoices": "invoices"}


def test_a_migration_with_another_entrypoint_is_a_service_without_pods(result: Result) -> None:
    service = result.settings.services["migrate"]
    assert service.replicas == 0
    assert service.pre_deploy_job
    assert [*service.patch["containers"][0]["command"], *service.pre_deploy_job.command] == [
        "python",
        "manage.py",
        "migrate",
    ]


def test_calls_get_their_new_addresses(result: Result) -> None:
    shop = result.settings.services["shop"]
    assert result.settings.values_of(shop)["LOGIN_URL"] == "http://identity:4433/self-service"
    assert "identity" in shop.calls


def test_secrets_with_the_same_name_are_both_imported_and_encrypted(result: Result) -> None:
    identity = result.settings.services["identity"]
    assert identity.environment == {"DATABASE_URL": "$(IDENTITY_DATABASE_URL)"}
    assert "canary-identity" in result.imported.secrets["IDENTITY_DATABASE_URL"]
    assert "canary-database" in result.imported.secrets["DATABASE_URL"]
    lines = CoverageReport(result.old, result.settings).lines()
    assert "canary" not in json.dumps(
        [result.imported.services, result.imported.environment, lines]
    )


def test_everything_without_a_counterpart_is_reported(result: Result) -> None:
    lines = {
        f"{title}: {rest}"
        for title, rest in CoverageReport(result.old, result.settings).lines()
        if "namespace" not in rest and "HelmChart" not in title
    }
    assert lines == {
        "CronJob invoices: the time zone Europe/Berlin: schedules use UTC",
        "Deployment identity: the file /etc/kratos/logo.png",
        "Deployment identity: the user root: the service will run as 1000",
        "Deployment shop: the annotation prometheus.io/scrape",
        "Deployment shop: the annotation reloader.stakater.com/auto",
        "Deployment shop: the container envoy",
        "Deployment shop: the field hostAliases",
        "Deployment shop: the field lifecycle.postStart",
        "Deployment shop: the init container assets",
        *(
            f"{title}: access to the Service postgres, used in DATABASE_URL"
            for title in ("Deployment shop", "Deployment celery", "Job shop-migrate-41")
        ),
        "HorizontalPodAutoscaler shop: has no counterpart",
        "IngressRoute shop: the middleware compress@file of the route myhoneydue.com/",
        "IngressRoute shop: the middleware token of the route myhoneydue.com/"
        ": it would store a secret in plaintext",
        "IngressRoute shop: the route myhoneydue.com/ with Method",
        "IngressRoute shop: the route shop.other.org/",
        "Job delete-test-orders: was skipped: it is a one-off Job, not a migration",
        "Job undo-last: was skipped: it is a one-off Job, not a migration",
        "Deployment shop: the in-cluster address in SEARCH",
        "Middleware token: has no counterpart",
        "Schedule nightly: has no counterpart",
        "Service login: any limit on its port 4434: it is in expose, so every caller reaches it",
        "Service postgres: has no counterpart",
        "StatefulSet postgres: was skipped: this kind of workload is not supported",
    }


def test_settings_that_the_operator_removes_are_reported(result: Result) -> None:
    services = {
        service: {**fields}
        for service, fields in result.imported.services.items()
        if service != "celery"
    }
    del services["shop"]["middlewares"]
    secrets = {
        name: text for name, text in result.imported.secrets.items() if name != "SIGNING_KEY"
    }
    own = {"services": services, "environment": {"LOG_LEVEL": "debug"}, "secrets": secrets}
    lines = CoverageReport(result.old, parse("prod", {**sample.CONFIG, **own})).lines()
    assert set(lines) >= {
        ("Deployment celery", "was skipped"),
        ("Deployment shop", "the variable SIGNING_KEY"),
        ("Deployment shop", "its value of LOG_LEVEL"),
        ("IngressRoute shop", "the middleware staff of the route myhoneydue.com/staff"),
    }


def test_a_secret_that_may_be_in_an_unread_volume_is_still_required(result: Result) -> None:
    absent, primary = fingerprint("SECRET_KEY", None), result.old.primary
    assert absent in result.imported.fingerprints
    with mock.patch.dict(primary.mounts, {"/run/secrets": {"name": "vault", "csi": {}}}):
        assert absent not in result.imported.fingerprints
