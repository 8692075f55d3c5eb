"""Reads a stack's settings: first each section, then the whole. Every error is reported at once."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, TypeVar

from pydantic import ValidationError

from honeydue.config import checks, preset, service_parsing, services, sides, stacks, validators
from honeydue.config.base import REMOVE, Advice, Error, Place, Section, errors_of, names_in
from honeydue.config.database import DatabaseSettings
from honeydue.config.dns import DnsSettings
from honeydue.config.images import App
from honeydue.config.messages import SettingsError, explain, fields, is_secret
from honeydue.config.services import Service, Services
from honeydue.config.settings import Settings

_NO_ZONE: Final = "zone.invalid"
OneSection = TypeVar("OneSection", bound=Section)


def parse(
    stack: str,
    config: Mapping[str, object],
    *,
    written: Mapping[str, object] | None = None,
    spelled: Mapping[str, object] | None = None,
) -> Settings:
    """The settings, or a `SettingsError` with every problem.

    `config` maps keys (`honeydue:` may be left out) to text as Pulumi hands it over, objects as
    JSON, or to plain objects. `written`: the same as the file has it, with encrypted secrets.
    `spelled`: the file again, with each value as its text.
    """
    given: dict[str, Any] = {
        _short(key): _from_json(value) for key, value in config.items() if key[:7] != "pulumi:"
    }
    rows, in_rows = read_services(stack, given)
    wrong = [*encryption_errors(written or {}), *_misread(spelled or {}, given)]
    wrong += [(("services", *place), cause, right) for place, cause, right in in_rows]
    settings, in_sections = _read_sections(stack, given, rows)
    wrong += checks.errors(settings) if settings else in_sections
    if wrong or not settings:
        raise _report(stack, wrong)
    return settings


def _report(stack: str, errors: Iterable[Error]) -> SettingsError:
    first: dict[Place, Error] = {}
    for error in errors:
        first.setdefault(error[0], error)
    known = fields(Settings)
    return SettingsError(stack, [explain(error, known, stack) for error in first.values()])


def _read_sections(
    stack: str, given: Mapping[str, Any], rows: Services
) -> tuple[Settings | None, list[Error]]:
    """Return the settings, or the errors of their sections."""
    sections = _with_names(stack, _with_needed_sections(given, rows))
    errors: list[Error] = []
    names = {"database": stacks.database(stack)}  # for the preset's defaults
    if dns := _if_right(DnsSettings, sections["dns"]):
        errors += checks.admin_host_errors(dns, rows)
        names["zone"] = dns.zone
    if database := _if_right(DatabaseSettings, sections["database"]):
        share = preset.connections_of_a_pod(database, rows)
        names["connections"] = str(min(share, preset.USUAL_CONNECTIONS))
    errors += _read_variables(sections, rows, names)
    if not sections.get("release") and _builds_the_application(rows):
        app = _if_right(App, sections["app"])
        head = f'"$(git -C {shlex.quote(app.path)} rev-parse --short HEAD)"' if app else ""
        errors.append((("release",), "is required", head))
    config = {key if ":" in key else f"honeydue:{key}": given[key] for key in given}
    try:
        context = {"stack": stack, "config": config}
        settings = Settings.model_validate(sections, by_alias=True, by_name=False, context=context)
    except ValidationError as failure:
        return None, [*errors, *errors_of(failure)]
    return (None if errors else settings), errors


def _if_right(kind: type[OneSection], given: object) -> OneSection | None:
    with suppress(ValidationError):
        return kind.model_validate(given, by_alias=True, by_name=False)
    return None


def _read_variables(sections: dict[str, Any], rows: Services, names: dict[str, str]) -> list[Error]:
    """Leave only the right variables in `environment` and `secrets`. Return the others' errors."""
    errors: list[Error] = []
    inherited = str(sections.get("inherited") or "")
    for section in ("environment", "secrets"):
        given = sections[section]
        sections[section] = {}
        if not isinstance(given, dict):
            errors.append(((section,), "must be an object of KEY: value", ""))
            continue
        values = {name: value for name, value in given.items() if value is not None}
        if section == "environment":
            values = preset.complete(values, rows, **names)
        wrong = checks.variable_errors(section, values, rows, inherited)
        errors += wrong
        right = values.keys() - {place[1] for place, _, _ in wrong}
        sections[section] = {str(name): str(values[name]) for name in values if name in right}
    return errors


def read_services(stack: str, config: Mapping[str, Any]) -> tuple[dict[str, Service], list[Error]]:
    """The table of these settings as far as it is right, and its errors. This needs no secret and
    no other setting to be right, so it also reads the settings of earlier releases."""
    given = {_short(key): value for key, value in config.items()}
    dns = given["dns"] if isinstance(given.get("dns"), dict) else {}
    zone = str(dns.get("zone"))
    suffix = dns.get("suffix")
    try:
        validators.host(zone)
    except ValueError:
        zone = _NO_ZONE  # The zone has its own error, and may be a secret in the wrong place.
    right_suffix = isinstance(suffix, str) and re.fullmatch("[a-z0-9-]*", suffix)
    rows, errors = service_parsing.read(
        given.get("services"), zone, str(suffix) if right_suffix else stacks.suffix(stack)
    )
    if given.get("preset"):
        rows = preset.with_stages(rows)
    return rows, [error for error in errors if f"zone {_NO_ZONE}" not in error[1]]


def _builds_the_application(rows: Services) -> bool:
    return any(service.repository == "" for service in rows.values())


def _with_needed_sections(config: Mapping[str, Any], rows: Services) -> dict[str, Any]:
    """Add the sections that the table needs, so that each missing line of one is named."""
    given = {**config, "services": rows}
    always = ("operator", "cluster", "dns", "database", "secrets", "environment")
    needed: dict[str, object] = {name: {} for name in always}
    for section, is_needed in (
        ({"registry": {}}, services.built(rows)),
        ({"app": {}, "release": None}, _builds_the_application(rows)),
    ):
        if is_needed:
            needed |= section
        elif rows:  # It may still be a placeholder.
            given |= dict.fromkeys(section)
    if services.built(rows):
        needed["docker:registryAuth"] = [{}]
    return given | {name: empty for name, empty in needed.items() if given.get(name) in (None, [])}


def _with_names(stack: str, sections: Mapping[str, Any]) -> dict[str, Any]:
    """Add the names that follow from the stack's."""
    named = dict(sections)
    if isinstance(cluster := named["cluster"], dict):
        name = cluster.get("name") or stacks.cluster(stack)
        nodes = [{"name": f"{name}-{number}"} for number in (1, 2, 3)]
        written = {key: value for key, value in cluster.items() if value is not None}
        named["cluster"] = {"nodes": nodes, **written, "name": name}
    if isinstance(dns := named["dns"], dict) and dns.get("suffix") is None:
        named["dns"] = {**dns, "suffix": stacks.suffix(stack)}
    return named


def encryption_errors(written: Mapping[str, object]) -> Iterator[Error]:
    """Secrets that anybody can read in the settings file, and encrypted plain values."""
    secrets = {place for place, field in fields(Settings).items() if is_secret(field)}
    for place, value in _values({_short(key): section for key, section in written.items()}):
        is_encrypted = isinstance(value, dict)
        if names_in(place) in secrets or place[0] == "secrets":
            if value and not is_encrypted:
                yield place, "is not encrypted; if it was ever committed, revoke it", ""
        elif is_encrypted:
            yield from _needed_in_clear(place)


def _needed_in_clear(place: Place) -> Iterator[Error]:
    if place[0] in ("environment", "services"):
        cause = "is encrypted, but pods get it in clear; secrets belong into honeydue:secrets"
        yield place, cause, REMOVE
    elif sides.is_of_a_release(f"honeydue:{'.'.join(names_in(place))}"):
        yield place, "is encrypted, but is no secret: a rollback would write it in clear", ""


def _misread(spelled: Mapping[str, object], given: Mapping[str, object]) -> Iterator[Error]:
    """Whole numbers that arrive as other text than the operator wrote: 010 arrives as 8."""
    sections = ("environment", "services")
    arrived = dict(_values({name: given.get(name) for name in sections}))
    for place, spelling in _values({_short(key): value for key, value in spelled.items()}):
        number = arrived.get(place)
        is_text = place[0] == "environment" or {"environment", "args", "command"} & {*place[2:]}
        is_odd = re.fullmatch(r"\+\d+|0[\dxob][\da-fA-F]*|\d+_[\d_]+", str(spelling))
        if is_text and is_odd and type(number) is int:
            fix = Advice("put it in quotes in Pulumi.{stack}.yaml")
            yield place, "is read as a number, and would reach the pods as other text", fix


def _values(given: object, place: Place = ()) -> Iterator[tuple[Place, object]]:
    """Each single value with its place. An encrypted one is `{"secure": "v1:…"}`."""
    if isinstance(given, list) or (isinstance(given, dict) and "secure" not in given):
        for key, value in given.items() if isinstance(given, dict) else enumerate(given):
            yield from _values(value, (*place, key))
    else:
        yield place, given


def _short(key: str) -> str:
    return key.removeprefix("honeydue:")


def _from_json(value: object) -> object:
    """Pulumi hands objects over as JSON text, and a key without a value as empty text."""
    if isinstance(value, str) and value[:1] in ("{", "["):
        with suppress(ValueError):
            return json.loads(value)
    return None if value == "" else value
