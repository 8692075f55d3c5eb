"""The rules that only a stack file must meet.

They find settings that could be applied, but would not do what the operator expects. A stored
release has already run, so they never block a rollback.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import ip_network
from typing import Final

from honeydue.config.changes import Config, leaves, leaves_of_file
from honeydue.config.loading.messages import remove_command
from honeydue.config.models import services, validators
from honeydue.config.models.base import Error
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.config.models.traefik import IpStrategy
from honeydue.config.networks import PINNED
from honeydue.errors import NEXT_LINE

_B2: Final = {
    **dict.fromkeys(("B2_BUCKET_NAME", "B2_ENDPOINT"), "environment"),
    **dict.fromkeys(("B2_KEY_ID", "B2_APP_KEY"), "secrets"),
}
"""honeyDue needs all of these or none."""
_TEXTS: Final = {"environment", "args", "entrypoint", "command", "preDeploy", "healthcheck", "text"}
"""The keys of a service under which every value is used as text."""
_TOKEN: Final = "/run/secrets/kubernetes.io/serviceaccount"


def in_values(given: Config, spelled: Config) -> Iterator[Error]:
    """Check single values. `spelled` is the stack file with every value as it was typed."""
    yield from _changed_by_yaml(given, spelled)
    zone = str(dict(leaves(given)).get(("dns", "zone")))
    for place, value in leaves(given):
        if place[0] not in ("environment", "secrets") or not isinstance(value, str):
            continue
        text = value.replace(zone, "zone")  # The zone may be example.com.
        # A variable may be `todo`, but no secret is.
        if validators.is_placeholder(text.upper() if place[0] == "secrets" else text):
            yield Error(place, validators.PLACEHOLDER)
        elif place == ("secrets", "APNS_AUTH_KEY"):
            try:
                validators.private_key(value)
            except ValueError as error:
                yield Error(place, str(error))


def _changed_by_yaml(given: Config, spelled: Config) -> Iterator[Error]:
    """Without quotes, Pulumi reads 010 as 8, and 2027-01-01 as 2027-01-01 00:00:00 +0000 UTC."""
    arrived = dict(leaves(given))
    for place, spelling in leaves_of_file(spelled):
        is_text = place[0] == "environment" or _TEXTS.intersection(place[2:])
        value = arrived.get(place)
        if not (is_text and isinstance(spelling, str)) or spelling == str(value):
            continue
        is_a_number = type(value) is int and not re.fullmatch(r"0|-?[1-9]\d*", spelling)
        if is_a_number or re.match(r"\d{4}-\d\d-\d\d [\d:.]+ [+-]\d{4}", str(value)):
            cause = "is read as a number or a date, so the pods would get another value"
            yield Error(place, cause, "put it in quotes")


def in_settings(settings: Settings) -> Iterator[Error]:
    """Check how the settings fit together, once each is valid by itself."""
    yield from _variables(settings)
    yield from _public_variables(settings)
    for service in settings.services.values():
        yield from _service(service)
        yield from _allow_lists(service)


def _variables(settings: Settings) -> Iterator[Error]:
    stack = settings.stack
    for name in settings.environment.keys() & settings.secrets.keys():
        steps = (
            f"to keep the secret: {remove_command(stack, ('environment', name))}",
            f"to keep this value: {remove_command(stack, ('secrets', name))}",
        )
        cause = "is also in honeydue:secrets, so the pods would not get this value"
        yield Error(("environment", name), cause, NEXT_LINE.join(steps))

    values = settings.environment | settings.secret_values
    if given := {name for name in _B2 if values.get(name)}:
        cause = f"is missing, and needed by {', '.join(sorted(given))}. Set all four, or none"
        for name in _B2.keys() - given:
            yield Error((_B2[name], name), cause)
    if "DB_HOST" in values and not validators.is_port(settings.connection["port"]):
        section = "secrets" if "DB_PORT" in settings.secrets else "environment"
        yield Error((section, "DB_PORT"), "must be an integer from 1 to 65535")


def _public_variables(settings: Settings) -> Iterator[Error]:
    """Next.js silently leaves such a variable undefined unless its build gets it."""
    arguments = {name for build in settings.builds.values() for name in build.args}
    for name in settings.environment.keys() - arguments:
        if settings.app and name.startswith("NEXT_PUBLIC_"):
            cause = "reaches no build, where Next.js would compile it into the pages"
            fix = "move it to the `build.args` and the `environment` of the service that reads it"
            yield Error(("environment", name), cause, fix)


def _service(service: Service) -> Iterator[Error]:
    place = ("services", service.name)
    if service.pre_deploy and "DB_HOST" in service.pre_deploy.environment:
        cause = "would keep migrations on this server if the application moves to another"
        fix = "delete it. To bypass a connection pooler, set honeydue:database.directHost"
        yield Error((*place, "preDeploy", "environment", "DB_HOST"), cause, fix)
    if not service.reads_pods:
        return
    for path in service.files:  # /var/run links to /run in most images.
        if services.is_under(_TOKEN, path) or services.is_under(f"/var{_TOKEN}", path):
            cause = "is read-only, so Kubernetes cannot mount the token for readsPods inside it"
            fix = "use another path, such as /etc/secrets, or mount single files"
            yield Error((*place, "files", path), cause, fix)


def _allow_lists(service: Service) -> Iterator[Error]:
    """A cluster that is set up manually often admits only Cloudflare in this way."""
    for index, middleware in enumerate(service.middlewares):
        allowed = middleware.ip_allow_list
        if not allowed or _checks_the_proxy(allowed.ip_strategy):
            continue
        if found := next(filter(_is_cloudflares, allowed.source_range), ""):
            yield Error(
                ("services", service.name, "middlewares", index, "ipAllowList", "sourceRange"),
                f"has Cloudflare's range {found}, but is compared with the visitor's address, so "
                "visitors would be rejected",
                "list your own addresses, or delete the middleware. The firewall already admits "
                "only Cloudflare",
            )


def _checks_the_proxy(strategy: IpStrategy | None) -> bool:
    """With a strategy that selects no entry of X-Forwarded-For, Traefik uses the peer's address."""
    return strategy is not None and not strategy.depth and not strategy.excluded_ips


def _is_cloudflares(text: str) -> bool:
    network = ip_network(text, strict=False)
    return any(network[0] in own and network[-1] in own for own in map(ip_network, PINNED))
