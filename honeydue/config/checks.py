"""The checks of settings against each other. An error's place begins with its section."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from honeydue.config import preset, service_parsing, services, variables
from honeydue.config.base import REMOVE, Advice, Error
from honeydue.config.database import PARTS
from honeydue.config.dns import DnsSettings
from honeydue.config.services import Service, Services
from honeydue.config.settings import Settings


def admin_host_errors(dns: DnsSettings, rows: Services) -> Iterator[Error]:
    """A misspelt host would leave the panel open."""
    place = ("dns", "adminHosts")
    if dns.admin_emails and not dns.admin_hosts:
        panel = next(iter(services.hosts(filter(preset.has_pages, rows.values()))), "")
        yield place, "is missing: which hosts do adminEmails protect?", panel
    known = services.hosts(rows.values())
    for index, host in enumerate(dns.admin_hosts):
        if rows and host.partition("/")[0] not in known:
            yield (*place, index), "is a host of no row in honeydue:services", ""


def variable_errors(
    section: str, values: Mapping[str, object], rows: Services, inherited: str
) -> list[Error]:
    """Check `environment` or `secrets`. `inherited`: the value of honeydue:inherited."""
    errors = [*variables.errors(values, rows)]
    if preset.is_honeydue(rows):
        errors += preset.errors(section, values)
    if section == "secrets":
        errors += variables.missing_secrets(values, rows)
    return [
        ((section, *place), cause, right) for place, cause, right in _new(errors, values, inherited)
    ]


def errors(settings: Settings) -> Iterator[Error]:
    """Check settings whose sections are all right by themselves."""
    if preset.is_honeydue(settings.services):
        values = settings.environment | settings.secret_values
        yield from _new(preset.mismatches(values), values, settings.inherited.get_secret_value())
    yield from _database_errors(settings)
    yield from _variables_said_twice(settings)


def _database_errors(settings: Settings) -> Iterator[Error]:
    users = [f"the row {row.name}" for row in settings.services.values() if row.database]
    users += ["database.backups"] if settings.database.backups else []
    written = settings.database.model_dump(by_alias=True, exclude_unset=True)
    for part in PARTS:
        place = preset.database_place(part, settings.services)
        if part in written and place[0] != "database":
            cause = f"is said already: with the preset, it is honeydue:{'.'.join(place)}"
            yield ("database", part), cause, REMOVE
        elif users and part not in settings.connection:
            yield place, f"is missing: {users[0]} needs it", ""


def _variables_said_twice(settings: Settings) -> Iterator[Error]:
    sources = {preset.database_place(part, settings.services)[1] for part in PARTS}
    others = {*settings.secrets, *settings.environment} - sources
    for pod in settings.services.values():
        for name in pod.database.keys() & others:
            place = ("secrets" if name in settings.secrets else "environment", name)
            yield (
                place,
                f"is said already: {pod.service_name} gets it from honeydue:database",
                REMOVE,
            )


def _new(errors: Iterable[Error], values: Mapping[Any, object], inherited: str) -> list[Error]:
    """Drop the errors about values that were imported from the old cluster."""
    return [
        (place, cause, right)
        for place, cause, right in errors
        if variables.fingerprint(place[-1], values.get(place[-1])) not in inherited
    ]


def warnings(settings: Settings) -> Iterator[Error]:
    """Yield the settings that are allowed, and usually wrong."""
    rows = settings.services
    if preset.is_honeydue(rows):
        share = preset.connections_of_a_pod(settings.database, rows)
        yield from preset.warnings(settings.environment, settings.secrets, share)
    elif settings.preset:
        fix = Advice("give honeyDue's API its build.target again; or delete this line")
        yield ("preset",), "gives no defaults and opens no port: no row builds its stage", fix
    for service in services.with_pre_deploy_jobs(rows):
        yield from _unknown_references(settings, service)
        yield from _own_database_host(service)
    for service in rows.values():
        own = [*service.environment.values(), *service.command]
        yield from service_parsing.address_warnings(
            service, rows, own, settings.variables_of(service).values()
        )


def _own_database_host(service: Service) -> Iterator[Error]:
    """Warn about a migration that would keep its host when the database is switched."""
    names = {name for name, form in service.database.items() if form not in PARTS[1:]}
    if service.stage:
        names.add(preset.DATABASE["host"][1])
    overridden = service.pre_deploy.environment if service.pre_deploy else {}
    for name in sorted(names & overridden.keys()):
        cause = "will not follow a switch of the database. Set honeydue:database.directHost instead"
        yield ("services", service.service_name, "preDeploy", "environment", name), cause, REMOVE


def _unknown_references(settings: Settings, service: Service) -> Iterator[Error]:
    known = {*settings.variables_of(service), *settings.secret_variables_of(service)}
    known |= {*service.environment, *(["PORT"] if service.port else ())}
    named = {
        name for text in service.environment.values() for name in service_parsing.references(text)
    }
    for name in sorted(named - known):
        cause = f"names $({name}), which is no variable of this row, and stays as it is"
        fix = Advice(f"give the row {name}, or write $$({name})")
        yield ("services", service.service_name, "environment"), cause, fix
