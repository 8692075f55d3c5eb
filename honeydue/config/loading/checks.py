"""Validation that spans several settings. Error paths start with the top-level key."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from honeydue.config.loading import preset_checks, service_parsing, variable_checks
from honeydue.config.models import preset, services, variables
from honeydue.config.models.base import REMOVE, Error, Instructions, Place
from honeydue.config.models.database import PARTS
from honeydue.config.models.dns import DnsSettings
from honeydue.config.models.services import PreDeploy, Service, Services
from honeydue.config.models.settings import Settings


def admin_host_errors(dns: DnsSettings, declared: Services) -> Iterator[Error]:
    """Validate `dns.adminHosts`. A misspelled host would leave the admin panel unprotected."""
    place = ("dns", "adminHosts")
    if dns.admin_emails and not dns.admin_hosts:
        panel = next(iter(services.hosts(filter(preset.has_pages, declared.values()))), "")
        yield place, "is missing: adminEmails needs a list of hosts to protect", panel
    known = services.hosts(declared.values())
    for index, host in enumerate(dns.admin_hosts):
        if declared and host.partition("/")[0] not in known:
            yield (*place, index), "is not a host of any service", ""


def variable_errors(
    section: str, values: Mapping[str, object], declared: Services, inherited: str
) -> list[Error]:
    """Validate the variables in `honeydue:environment` or `honeydue:secrets`.

    Variables that `ops init` imported from a previous cluster are exempt from validation until
    they change. `inherited` holds their hashes.
    """
    errors = list(variable_checks.errors(values, declared))
    if preset.is_honeydue(declared):
        errors += preset_checks.errors(section, values)
    if section == "secrets":
        errors += variable_checks.missing_secrets(values, declared)
    return [
        ((section, *place), cause, suggestion)
        for place, cause, suggestion in _without_inherited(errors, values, inherited)
    ]


def errors(settings: Settings) -> Iterator[Error]:
    """Yield errors for config sections that are valid on their own but conflict with each other."""
    if preset.is_honeydue(settings.services):
        values = settings.environment | settings.secret_values
        yield from _without_inherited(
            preset_checks.mismatches(values), values, settings.inherited.get_secret_value()
        )
    yield from _database_errors(settings)
    yield from _duplicate_variables(settings)


def deploy_errors(declared: Services) -> Iterator[Error]:
    """Reject a read-only mount above the ServiceAccount token.

    /var/run links to /run in most images. A restore is exempt, as its image may have no such link.
    """
    token = "/run/secrets/kubernetes.io/serviceaccount"
    for service in declared.values():
        if not service.reads_pods:
            continue
        for path in service.files:
            if any(services.is_under(token_path, path) for token_path in (token, f"/var{token}")):
                cause = "is read-only, so Kubernetes cannot mount the token for readsPods inside it"
                fix = Instructions(
                    "use a different path, such as /etc/secrets, or mount single files"
                )
                yield ("services", service.name, "files", path), cause, fix


def _database_errors(settings: Settings) -> Iterator[Error]:
    users = [
        f"service {service.name}" for service in settings.services.values() if service.database
    ]
    if settings.database.backups:
        users.append("database.backups")
    written = settings.database.model_dump(by_alias=True, exclude_unset=True)
    for part in PARTS:
        place = preset.database_setting(part, settings.services)
        if part in written and place[0] != "database":
            cause = f"is redundant: the preset reads it from honeydue:{'.'.join(place)}"
            yield ("database", part), cause, REMOVE
        elif users and part not in settings.connection:
            yield place, f"is missing: {users[0]} needs it", ""


def _duplicate_variables(settings: Settings) -> Iterator[Error]:
    sources = {preset.database_setting(part, settings.services)[1] for part in PARTS}
    others = {*settings.secrets, *settings.environment} - sources
    for pod in settings.services.values():
        for name in pod.database.keys() & others:
            place = ("secrets" if name in settings.secrets else "environment", name)
            yield (
                place,
                f"is defined twice: {pod.service_name} also gets it from honeydue:database",
                REMOVE,
            )


def _without_inherited(
    errors: Iterable[Error], values: Mapping[Any, object], inherited: str
) -> list[Error]:
    """Drop the validation errors of variables imported unchanged from a previous cluster.

    `inherited` holds the hashes of the imported names and values.
    """
    return [
        (place, cause, suggestion)
        for place, cause, suggestion in errors
        if variables.fingerprint(place[-1], values.get(place[-1])) not in inherited
    ]


def warnings(settings: Settings) -> Iterator[Error]:
    """Yield warnings for settings that are valid but probably mistakes."""
    declared = settings.services
    if preset.is_honeydue(declared):
        share = preset.connections_per_pod(settings.database, declared)
        yield from preset_checks.warnings(settings.environment, settings.secrets, share)
    elif settings.preset:
        fix = Instructions(
            "set build.target to api on the honeyDue API service, or remove the preset"
        )
        yield ("preset",), "has no effect: no service builds the Dockerfile stage api", fix
    for service in services.with_pre_deploy_jobs(declared):
        yield from _unknown_references(settings, service)
        yield from _own_database_host(service)
    yield from _shared_references(settings)
    for service in declared.values():
        yield from _misleading_dollars(settings, service)
        yield from _missing_build_arguments(settings, service)
        own = [*service.environment.values(), *service.command]
        yield from service_parsing.address_warnings(
            service, declared, own, settings.variables_of(service).values()
        )


def _own_database_host(service: Service) -> Iterator[Error]:
    """Warn if the service's `preDeploy.environment` overrides the database host or URL.

    After a switch to another database, migrations would still run against the old one.
    """
    if not service.pre_deploy:
        return
    names = {name for name, form in service.database.items() if form not in PARTS[1:]}
    if service.stage:
        names.add(preset.DATABASE["host"][1])
    for name in sorted(names & service.pre_deploy.environment.keys()):
        cause = (
            "overrides the database address, so if you switch databases, migrations will still run "
            "against the old one. To bypass a connection pooler, set honeydue:database.directHost"
        )
        yield ("services", service.service_name, "preDeploy", "environment", name), cause, REMOVE


def _missing_build_arguments(settings: Settings, service: Service) -> Iterator[Error]:
    build = settings.builds.get(service.name)
    for name, value in variables.build_arguments(service.environment).items():
        if build and build.args.get(name) != value:
            cause = "does not reach the build, where Next.js compiles it into the pages"
            fix = Instructions(
                f"move it to the build.args of {service.name}, and declare `ARG {name}`"
            )
            yield ("services", service.name, "environment", name), cause, fix


def _variable_names(settings: Settings, service: Service) -> set[str]:
    known = {*settings.variables_of(service), *settings.secret_variables_of(service)}
    known.update(service.environment)
    if service.port:
        known.add("PORT")
    return known


def _shared_references(settings: Settings) -> Iterator[Error]:
    known = {*settings.environment, *settings.secrets, *variables.OF_REDIS}
    for key, value in settings.environment.items():
        for name in sorted(known.intersection(re.findall(r"\$[({]?(\w+)", value))):
            cause = f"references {name}, but shared variables are passed on without expansion"
            fix = Instructions(
                f"move {key} to the `environment` of a service, and write $({name}) there"
            )
            yield ("environment", key), cause, fix


def _misleading_dollars(settings: Settings, service: Service) -> Iterator[Error]:
    """Warn of `$$`, which Kubernetes shortens, and of shell syntax, which it does not expand."""
    known = _variable_names(settings, service)
    for place, value in _expanded_texts(service, ("services", service.name)):
        if re.search(r"(?<!\$)\$\$(?![$(])", value):  # Longer runs and `$$(` are deliberate.
            fix = Instructions("write $$$$ to get two dollar signs, or $ to get one")
            yield place, "contains $$, which the container will receive as a single $", fix
        elif place[-2] == "environment":  # A command may be a shell script.
            for name in sorted(known.intersection(re.findall(r"(?<!\$)\$\{?(\w+)", value))):
                cause = f"references {name} in shell syntax, which will not expand"
                yield place, cause, Instructions(f"write $({name})")


def _expanded_texts(section: Service | PreDeploy, place: Place) -> Iterator[tuple[Place, str]]:
    """Yield the path and text of each setting in which Kubernetes expands `$(NAME)`."""
    yield (*place, "entrypoint"), " ".join(section.entrypoint)
    yield (*place, "command"), " ".join(section.command)
    for name, value in section.environment.items():
        yield (*place, "environment", name), value
    if isinstance(section, Service) and section.pre_deploy:
        yield from _expanded_texts(section.pre_deploy, (*place, "preDeploy"))


def _unknown_references(settings: Settings, service: Service) -> Iterator[Error]:
    known = _variable_names(settings, service)
    named = {name for text in service.environment.values() for name in variables.references(text)}
    for name in sorted(named - known):
        cause = f"references $({name}), which is undefined for this service and will not expand"
        fix = Instructions(f"define {name} for this service, or escape the reference as $$({name})")
        yield ("services", service.service_name, "environment"), cause, fix
