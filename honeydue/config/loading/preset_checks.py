"""Errors and warnings for the honeyDue application's variables, which models/preset.py lists."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from honeydue.config.loading.variable_checks import checked
from honeydue.config.models.base import REMOVE, Error, Instructions
from honeydue.config.models.preset import B2, CONNECTIONS, ENVIRONMENT, SECRETS

_PLACEHOLDER: Final = re.compile(
    # Match xxx and TODO only as whole words, because a random token may contain them. Do not match
    # <…> with an @ inside, which may be an email address.
    r"change[_-]?me|replace[_-]?me|your[-_]|example\.(com|org|net)"
    r"|(?<![a-z0-9])(x{3,}|todo|tbd|fixme)(?![a-z0-9])|<[a-z0-9 _./…-]*>",
    re.IGNORECASE,
)
_RISKY_VALUES: Final = (
    ("DEBUG", ("true",), "shows the application's settings to visitors", "false"),
    (
        "DB_SSLMODE",
        ("disable", "allow", "prefer", "require"),
        "does not verify the server's certificate, so an attacker could intercept all data",
        "verify-full",
    ),
    ("EMAIL_USE_TLS", ("false",), "sends the SMTP password in plaintext", "true"),
    (
        "EMAIL_PORT",
        ("25", "465"),
        "is blocked by Hetzner unless you request access, so no email will be sent",
        "587",
    ),
)


def is_placeholder(value: str) -> bool:
    return bool(_PLACEHOLDER.search(value))


def errors(setting: str, values: Mapping[str, object]) -> Iterator[Error]:
    """Validate the variables that the honeyDue application reads.

    `setting` is the config section that `values` comes from: `environment` or `secrets`.
    """
    for place, known in (("environment", ENVIRONMENT), ("secrets", SECRETS)):
        for variable in known:
            name = variable.name
            if name in values and place != setting:
                yield (name,), f"belongs in honeydue:{place}", REMOVE
            elif is_placeholder(str(values.get(name))):
                yield (name,), "is still a placeholder", ""
            elif name in values:
                yield from checked(name, str(values[name]), variable.check)
            elif place == setting and variable.required and not variable.default:
                yield (name,), f"is missing: {variable.meaning}", ""


def mismatches(values: Mapping[str, object]) -> Iterator[Error]:
    """Yield an error for each missing Backblaze B2 setting, if only some of them are set."""
    given = B2 & {name for name, value in values.items() if value}
    if not given:
        return
    for name in B2 - given:
        setting = "secrets" if name in {secret.name for secret in SECRETS} else "environment"
        yield (setting, name), f"is missing, and needed by {', '.join(sorted(given))}", ""


def warnings(
    environment: Mapping[str, str], secrets: Collection[str], share: int
) -> Iterator[Error]:
    """Yield warnings for risky values and misspelled names among honeyDue's variables.

    `share` is the number of database connections that each pod may open.
    """
    connections = environment.get(CONNECTIONS, "")  # An imported value may be anything.
    if connections.isdecimal() and int(connections) > share:
        cause = "exceeds each pod's share of database.maxConnections during a rollout"
        yield (
            ("environment", CONNECTIONS),
            f"{cause}. Lower this value, or raise database.maxConnections",
            str(share),
        )
    for name, values, cause, suggestion in _RISKY_VALUES:
        if environment.get(name) in values:
            yield ("environment", name), cause, suggestion
    for setting, names, known in (
        ("environment", environment, {variable.name for variable in ENVIRONMENT}),
        ("secrets", secrets, {secret.name for secret in SECRETS}),
    ):
        for name in sorted(set(names) - known):
            if matches := difflib.get_close_matches(name, known, n=1, cutoff=0.9):
                meant = matches[0]
                fix = Instructions(f"if you meant {meant}, rename it in Pulumi.{{stack}}.yaml")
                yield (
                    (setting, name),
                    f"is not a known variable, and may be a typo for {meant}",
                    fix,
                )
