"""What `ops move` lists before it asks, and what it accepts only with --allow-danger."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import pytest

from honeydue.production.application.traefik_middlewares import NO_STORE
from tests.honeydue.ops.moving.two_clusters import (
    ADMIN,
    APEX,
    Side,
    TwoClusters,
    add_secret,
    mount,
    workload_spec,
)
from tests.support.fake_production import DECLINED, HOST, FakeProduction

BASIC_AUTH: Final = {"basicAuth": {"secret": "users"}}
Change = Callable[[Side], object]


def secret_key_in_a_file(old: Side) -> None:
    add_secret(old, "all", SECRET_KEY="banana")
    sources = [{"secret": {"name": "all"}}]
    mount(old, {"projected": {"sources": sources}}, mountPath="/etc/secrets")


def password_in_a_chain(old: Side) -> None:
    old.add("middlewares", "auth", spec=BASIC_AUTH)
    old.add("middlewares", "all", spec={"chain": {"middlewares": [{"name": "auth"}]}})
    old.add_ingress("admin", ADMIN, middlewares="all")


def password_on_a_path(old: Side) -> None:
    old.add("middlewares", "auth", spec=BASIC_AUTH)
    old.add_ingress("api", HOST, path="/metrics", middlewares="auth")


def ingress_route(old: Side) -> None:
    rule = {"match": f"Host(`app.{APEX}`)", "services": [{"name": "api"}]}
    old.add("ingressroutes", "app", spec={"routes": [rule]})


DANGERS: Final[dict[str, Change]] = {
    "web is missing": lambda old: old.add_deployment("web"),
    "cleanup is missing": lambda old: old.add_cron_job("cleanup"),
    "StatefulSet worker": lambda old: old.add("statefulsets", "worker", spec=workload_spec("w")),
    f"route www.{APEX}/": lambda old: old.add_ingress("api", HOST, APEX, f"www.{APEX}"),
    f"route {APEX}/panel to admin": lambda old: old.add_ingress("admin", APEX, path="/panel"),
    f"route app.{APEX}/": ingress_route,
    f"{ADMIN}/ would be open": password_in_a_chain,
    f"{HOST}/metrics would be open": password_on_a_path,
    "SMTP_PASSWORD": lambda old: old.set_variables("worker", SMTP_PASSWORD="banana"),
    "api does not have the old SECRET_KEY": lambda old: old.set_variables(
        "api", SECRET_KEY="banana"
    ),
    "worker does not have": lambda old: old.set_variables("worker", SECRET_KEY="apple"),
    "the old SECRET_KEY": secret_key_in_a_file,
}


def test_our_cache_header_does_not_hide_the_old_clusters_headers(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    specs = {"old": {"headers": {"frameDeny": True}}, "new": NO_STORE}
    for side in (clusters.old, clusters.new):
        side.add("middlewares", "headers", spec=specs[side.name])
        side.add_ingress("admin", ADMIN, middlewares="headers")
    prod.ops("move", typed=["no"])
    assert f"headers on {ADMIN}/" in prod.output


@pytest.mark.parametrize("danger", DANGERS)
def test_yes_does_not_accept_a_danger(
    prod: FakeProduction, clusters: TwoClusters, danger: str
) -> None:
    clusters.new.set_variables("api", SECRET_KEY="apple")
    DANGERS[danger](clusters.old)
    prod.refuses("move --yes --force", "--allow-danger")
    (line,) = [line for line in prod.output.splitlines() if line.startswith("DANGER")]
    assert danger in line
    assert not prod.plaintext("apple", "banana")
    assert clusters.serving == clusters.working == {"old"}


@pytest.mark.parametrize("name", ["DB_HOST", "POSTGRES_DB", "B2_BUCKET_NAME"])
def test_another_database_or_bucket_is_one_danger(
    prod: FakeProduction, clusters: TwoClusters, name: str
) -> None:
    for service in ("api", "worker", "admin"):
        clusters.old.set_variables(service, **{name: "honeyDue"})
    for service in ("api", "worker"):
        clusters.new.set_variables(service, **{name: "honeydue"})
    prod.refuses("move --yes", f"DANGER: {name} has another value")
    assert prod.output.count("DANGER:") == 1

    for service in ("api", "worker"):
        clusters.new.set_variables(service, **{name: "honeyDue"})
    prod.refuses("move", DECLINED, ["n"])  # admin never needed it


def test_a_service_that_keeps_the_password_must_keep_the_databases_host(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    clusters.old.set_variables("worker", DB_HOST="db.test", POSTGRES_PASSWORD="apple")
    clusters.new.set_variables("worker", POSTGRES_PASSWORD="apple")
    prod.refuses("move --yes", "DANGER: worker does not have DB_HOST")


def test_other_differences_are_listed_by_service_and_without_values(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    old, new = clusters.old, clusters.new
    old.add("configmaps", "config", data={"DEBUG": "false", "HOUR": "cherry", "URL": "https://a/b"})
    add_secret(old, "all", SECRET_KEY="apple", REDIS_PASSWORD="damson", DB_PASSWORD="elder")
    old.pod_spec("api")["containers"][0] |= {
        "args": ["serve", "--token=guava"],
        "envFrom": [{"configMapRef": {"name": "config"}}],
        "env": [
            {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "all", "key": "SECRET_KEY"}}},
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        ],
    }
    mount(old, {"secret": {"secretName": "all"}}, mountPath="/secrets")
    mount(old, {"configMap": {"name": "config"}}, mountPath="/etc/hour", subPath="HOUR")
    old.pod_spec("worker")["containers"].append({"name": "logs", "image": "fluent-bit"})
    for service in ("admin", "worker"):
        old.set_variables(service, COLOR="ivory", SIZE="jumbo")
    for side in (old, new):
        side.add("middlewares", "limit", spec={"rateLimit": {"average": 5}})
    old.add_ingress("api", HOST, path="/login", middlewares="limit limit")
    new.add_ingress("api", HOST, APEX, middlewares="limit")
    values = {"DEBUG": "false", "HOUR": "hazel", "SECRET_KEY": "apple", "DB_PASSWORD": "elder"}
    new.set_variables("api", BASE="https://a", URL="$(BASE)/b", **values)

    prod.refuses("move", DECLINED, ["n"])

    assert prod.output.splitlines()[1:12] == [
        "  api",
        "    different command",
        "    different variables: HOUR",
        "  admin, worker",
        "    missing variables: COLOR, SIZE",
        "  api",
        "    missing files: /etc/hour, /secrets/DB_PASSWORD, /secrets/SECRET_KEY",
        f"    missing middlewares: rateLimit on {HOST}/login",
        "    missing variables: KEY",
        "  worker",
        "    missing containers: logs",
    ]
    assert not prod.plaintext("apple", "cherry", "damson", "elder", "guava", "hazel")
