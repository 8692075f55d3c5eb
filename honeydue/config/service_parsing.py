"""Reads `honeydue:services`, and checks its rows against each other."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from pydantic import ValidationError

from honeydue.config import middlewares, order, stacks
from honeydue.config.base import REMOVE, Advice, Error, Place, errors_of
from honeydue.config.services import (
    IMAGE,
    PRE_DEPLOY,
    REDIS,
    REDIS_PEERS,
    SERVICE_NAME,
    SERVICE_URL,
    Build,
    Row,
    Service,
    Services,
    service_for,
)

BOOK: Final = "docs/book/06-services.md"
RESERVED: Final = (
    *(REDIS, REDIS_PEERS, "traefik", "database"),
    *("database-backup", "database-verify", "database-restore"),
)
_SOURCES: Final = ("build", "image", "extends")
_INHERITED: Final = (
    *("build", "image", "entrypoint", "secrets", "database", "calls", "egress"),
    *("user", "writable", "cpu", "memory", "disk"),
)
_NO_VOLUMES: Final = (
    "asks for a volume. Nodes are rebuilt, and its data would be lost",
    Advice("remove it. Keep data in a bucket or at a vendor; for temporary files, use writable"),
)
_NO_PORTS: Final = (
    "opens a port. Only HTTP comes from outside, through Cloudflare",
    Advice("remove it, and give the row a port and hosts; for callers, also expose"),
)
_NO_ROOT: Final = (
    "gives the pod rights of root, which Pod Security refuses",
    Advice("remove it. For an image that writes into its own folders: writable: [/]"),
)
_NOT_OFFERED: Final[Mapping[str, tuple[str, str]]] = {
    **dict.fromkeys(("volume", "volumes"), _NO_VOLUMES),
    "ports": _NO_PORTS,
    **dict.fromkeys(
        ("release_command", "releaseCommand", "preDeployCommand"),
        ("is called preDeploy here", Advice("write preDeploy: [PROGRAM, ARGUMENT]")),
    ),
    **dict.fromkeys(
        ("autoscale", "autoscaling"),
        ("is not offered: the servers do not grow", Advice("remove it, and set replicas")),
    ),
}
"""Fields of other tools → the cause and the way out."""
_NOT_IN_A_PATCH: Final[Mapping[str, tuple[str, str]]] = {
    **dict.fromkeys(("persistentVolumeClaim", "ephemeral", "hostPath", "nfs"), _NO_VOLUMES),
    **dict.fromkeys(("hostPort", "hostNetwork"), _NO_PORTS),
    **dict.fromkeys(("privileged", "allowPrivilegeEscalation", "hostPID", "hostIPC"), _NO_ROOT),
}


def read(given: object, zone: str, suffix: str) -> tuple[dict[str, Service], list[Error]]:
    """The table and all its errors, whose places begin with the row.

    A wrong field counts as not set, so that the rest of its row is still checked. `zone` and
    `suffix` complete the hosts (stacks.host).
    """
    if not isinstance(given, dict) or not given:
        return {}, [((), "must have a row for each service", Advice(f"copy the table of {BOOK}"))]
    rows, errors = _read_rows(given)
    names = sorted(rows, key=lambda name: (not rows[name].primary, name))
    table = {name: _complete(name, rows, zone, suffix) for name in names}
    for name in names:
        errors += _at(name, [*_check(name, given, rows, table, zone)])
    primaries = [name for name in names if rows[name].primary]
    for name in primaries[1:]:
        errors.append(((name, "primary"), f"{primaries[0]} is the primary already", REMOVE))
    return table, [*errors, *order.errors(table)]


def _read_rows(given: Mapping[str, Any]) -> tuple[dict[str, Row], list[Error]]:
    errors: list[Error] = []
    rows: dict[str, Row] = {}
    for name, fields in given.items():
        if not re.fullmatch(SERVICE_NAME, str(name)):
            cause = "is no name of a row: up to 40 lower-case letters, digits and -"
            errors.append(((str(name),), cause, Advice("rename the row")))
        elif name in RESERVED or name.endswith(PRE_DEPLOY):
            errors.append(((name,), "is a name that this program uses", Advice("rename the row")))
        else:
            rows[name], wrong = _row(fields)
            errors += _at(name, wrong)
    return rows, errors


def _check(
    name: str, given: Mapping[str, Any], rows: Mapping[str, Row], table: Services, zone: str
) -> Iterator[Error]:
    service = table[name]
    fields = given[name] if isinstance(given[name], dict) else {}
    written = {field: value for field, value in fields.items() if value is not None}
    yield from _source(service, written, rows)
    yield from _contradictions(rows[name], written)
    yield from _calls(rows[name], given)
    yield from _calls_of_pre_deploy(service)
    yield from _hosts(service, table, zone)
    yield from middlewares.errors(service, table)
    yield from _health_checks(service, table)
    yield from _files(service)
    yield from _variables(service)
    yield from _patch(service.patch, ("patch",))
    yield from _patched_containers(service)


def _at(row: str, errors: list[Error]) -> list[Error]:
    return [((row, *place), cause, right) for place, cause, right in errors]


def _row(given: object) -> tuple[Row, list[Error]]:
    """The row without its wrong fields, and their errors."""
    fields = given if isinstance(given, dict) else {}
    try:
        return Row.model_validate(fields, by_alias=True, by_name=False), []
    except ValidationError as failure:
        errors = [_explained(*error) for error in errors_of(failure)]
    wrong = {place[0] for place, _, _ in errors}
    right = {key: value for key, value in fields.items() if key in _ALIASES and key not in wrong}
    return Row.model_validate(right), errors


_ALIASES: Final = {field.alias for field in Row.model_fields.values()}


def _explained(place: Place, cause: str, right: str) -> Error:
    if place[0] in _NOT_OFFERED:
        return place, *_NOT_OFFERED[str(place[0])]
    if place[0] == "middlewares":
        right = middlewares.CORRECT_IT
    if place == ("build",):
        right = Advice("write build: {} for the Dockerfile at the top, or build: { context: web }")
    if place == ("image",):
        right = Advice("add the digest that this prints: docker buildx imagetools inspect IMAGE")
    return tuple(part for part in place if part != "[key]"), cause, right


def _complete(name: str, rows: Mapping[str, Row], zone: str, suffix: str) -> Service:
    row = rows[name]
    fields = dict(row)
    if base := rows.get(row.extends or ""):
        fields |= {key: getattr(base, key) for key in _INHERITED if key not in row.model_fields_set}
        fields["environment"] = base.environment | row.environment
        fields["files"] = base.files | row.files
    fields["hosts"] = tuple(stacks.host(entry, zone, suffix) for entry in row.hosts)
    fields["middlewares"] = tuple(
        entry.model_copy(update={"host": entry.host and stacks.host(entry.host, zone, suffix)})
        for entry in row.middlewares
    )
    return Service.model_construct(
        **fields, name=name, service_name=name, image_service=row.extends or name
    )


# The checks. `written`: the row's fields as the settings have them, right or wrong.


def _source(
    service: Service, written: Mapping[str, Any], rows: Mapping[str, Row]
) -> Iterator[Error]:
    sources = [field for field in _SOURCES if field in written]
    if len(sources) != 1:
        cause = f"has {' and '.join(sources) or 'no image'}"
        yield (
            (),
            cause,
            Advice("give it one of build, image and extends; `build: {}` builds the Dockerfile"),
        )
    elif service.extends and service.extends not in rows:
        yield ("extends",), f"names no row: there are {', '.join(rows)}", ""
    elif service.extends and (further := rows[service.extends].extends):
        yield ("extends",), "names a row that extends another one", further
    elif service.build and not service.extends:
        yield from _commit(service.name, service.build)


def _commit(row: str, build: Build) -> Iterator[Error]:
    if build.path and not build.commit:
        release = Advice(f"ops deploy --stack {{stack}} --service {row}")
        yield ("build", "commit"), "is missing: another repository has its own", release
    elif build.commit and not build.path:
        yield ("build", "commit"), "needs build.path; else honeydue:release counts", REMOVE


def _contradictions(row: Row, written: Mapping[str, Any]) -> Iterator[Error]:
    has_health_path = str(written.get("healthcheck")) == row.health_path
    if row.schedule:
        for field in ("port", "expose", "hosts", "healthcheck", "primary", "replicas", "singleton"):
            if field in written:
                yield (field,), "has no meaning beside schedule: a job runs once, and ends", REMOVE
    elif "port" not in written and (row.hosts or row.expose or has_health_path):
        yield ("port",), "is missing: hosts, expose and a healthcheck path need it", ""
    if {80, row.port} & {*row.expose}:
        yield ("expose",), "has 80 or the row's port, which both lead to that port", REMOVE
    if row.singleton and row.replicas > 1:
        yield ("singleton",), f"allows one pod, and replicas asks for {row.replicas}", REMOVE


def _health_checks(service: Service, table: Services) -> Iterator[Error]:
    if service.port and not isinstance(service.healthcheck, str):
        fix = Advice("write the path to probe, such as healthcheck: /health")
        yield ("healthcheck",), "is a command, which is only for services without a port", fix
    for index, path in enumerate(service.smoke_test):
        if all(service_for(table, route.host, path) != service.name for route in service.routes):
            yield ("smokeTest", index), "is not routed to this service on any of its hosts", REMOVE


def _calls(row: Row, given: Mapping[str, Any]) -> Iterator[Error]:
    for index, name in enumerate(row.calls):
        if name == REDIS:
            continue
        if name not in given:
            fix = Advice(f"correct that name, or add a row {name}")
            yield ("calls", index), f"names {name}, and there is no such row", fix
        elif isinstance(given[name], dict) and given[name].get("port") is None:
            yield (
                ("calls", index),
                f"names {name}, which has no port",
                Advice(f"give {name} a port"),
            )


def _calls_of_pre_deploy(service: Service) -> Iterator[Error]:
    job = service.pre_deploy_job or service
    for name in sorted({*job.calls} - {*service.calls}):
        fix = Advice(f"add {name} to the calls of {service.name}")
        yield ("preDeploy", "calls"), f"names {name}, which its row does not call", fix


def _hosts(service: Service, table: Services, zone: str) -> Iterator[Error]:
    for index, route in enumerate(service.routes):
        if cause := stacks.host_problem(route.host, zone):
            yield ("hosts", index), cause, Advice("write a name without dots, such as app")
            continue
        first = next(
            other
            for other in table.values()
            if any(route[:2] == claimed[:2] for claimed in other.routes)
        )
        if first is not service or route in service.routes[:index]:
            cause = f"is {service.hosts[index]}, which {first.name} has already"
            yield ("hosts", index), cause, Advice("remove one of them, or give one a path")


def _files(service: Service) -> Iterator[Error]:
    mounted = {"/", "/tmp", *service.writable}
    for path, file in service.files.items():
        around = [other for other in service.files if path.startswith(f"{other}/")]
        if path in mounted:
            yield ("files", path), "is a writable folder", Advice("take another path")
        elif around and not (file.secret and service.files[around[0]].secrets):
            cause = f"is inside of {around[0]}, where only a secret can be"
            yield ("files", path), cause, Advice("take another path")
        elif file.secrets and not _has_secrets(service):
            yield ("secrets",), f"is missing, so the folder {path} would be empty", "all"


def _has_secrets(service: Service) -> bool:
    return bool(service.secrets or service.database or REDIS in service.calls)


def _variables(service: Service) -> Iterator[Error]:
    try:
        in_order((service.pre_deploy_job or service).environment)
    except CycleError as error:
        cause = f"has variables that name each other: {', '.join(error.args[1][1:])}"
        yield ("environment",), cause, Advice("write one of their values out")


def address_warnings(
    service: Service, table: Services, own: Iterable[str], shared: Iterable[str]
) -> Iterator[Error]:
    """Warn of a row's URL that leads nowhere. One in a `shared` value may be for another row."""
    place = ("services", service.name)
    called = {name for row in table.values() for name in row.calls}
    for texts, callees in ((own, {*service.calls}), (shared, called)):
        for url in re.finditer(SERVICE_URL, " ".join(texts)):
            if not (row := table.get(url["name"])):
                continue
            if row.name not in callees:
                fix = Advice(f"add {row.name} to the calls of {service.name}")
                yield place, f"has the address {url[0]}, and may not reach it", fix
            elif int(url["port"] or 80) not in (80, row.port, *row.expose):
                fix = Advice(f"write http://{row.name}, which leads to its port {row.port}")
                yield place, f"has the address {url[0]}, which is no port of that row", fix


def references(value: str) -> list[str]:
    """The variables that Kubernetes fills into a value: `$(DB_HOST)`. `$$` is a plain `$`."""
    return [name for name in re.findall(r"\$\$|\$\(([^)]+)\)", value) if name]


def in_order(environment: Mapping[str, str]) -> list[str]:
    """The names, each after those that its value names: Kubernetes knows only earlier ones."""
    needs = {
        name: [other for other in references(value) if other in environment and other != name]
        for name, value in sorted(environment.items())
    }
    return list(TopologicalSorter(needs).static_order())


def _patch(value: object, place: Place) -> Iterator[Error]:
    """Kubernetes would take such a Deployment, and refuse only its pods."""
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from _patch(item, (*place, index))
    for key, item in value.items() if isinstance(value, dict) else ():
        if key in _NOT_IN_A_PATCH and item not in (None, False):
            yield (*place, key), *_NOT_IN_A_PATCH[key]
        elif _asks_for_root(key, item):
            yield (*place, key), *_NO_ROOT
        elif key == "image" and not re.fullmatch(IMAGE, str(item)):
            yield (*place, key), "has no digest", _explained(("image",), "", "")[2]
        else:
            yield from _patch(item, (*place, key))


def _asks_for_root(key: str, value: object) -> bool:
    if key == "add":  # of a container's capabilities
        return value not in (None, [], ["NET_BIND_SERVICE"])
    return key in ("runAsUser", "runAsNonRoot") and not value


def _patched_containers(service: Service) -> Iterator[Error]:
    place = ("patch", "containers")
    containers = service.patch.get("containers", [])
    fix = Advice(f"write containers: [{{ name: {service.name}, … }}]")
    if not isinstance(containers, list) or not all(isinstance(c, dict) for c in containers):
        yield place, "must be a list of containers", fix
        return
    for index, container in enumerate(containers):
        if container.get("name") != service.name and not {"name", "image"} <= container.keys():
            yield (*place, index), "is neither the row's container, nor another with an image", fix
