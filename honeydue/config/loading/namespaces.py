"""Finds the keys that look like the operator's own settings, but were meant for one of ours.

`database:directHost` is a slip for `honeydue:database.directHost`, and nothing would read it. The
history has no such key, so `parse` cannot tell whether one is in use. It is therefore a warning
of every run, and only the plan of an ordinary deploy refuses it.
"""

import shlex
from collections.abc import Collection, Iterator
from typing import Final, get_origin

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from honeydue.advice import Step, advise
from honeydue.config.changes import Config, is_encrypted, is_own_setting
from honeydue.config.loading import messages, plaintext
from honeydue.config.loading.messages import SettingsError, format_key, list_fields
from honeydue.config.models.base import Error, Place, as_text, names_in
from honeydue.config.models.service_config import ServiceConfig
from honeydue.config.models.settings import Settings

_SECTIONS: Final = {"secret": "secrets", "env": "environment"}
"""The namespaces in which every key is a slip, and the sections that they stand for."""


def find_errors(stack: str, spelled: Config, services: Collection[str]) -> Iterator[Error]:
    """Yield an error for each such key. `spelled` is all of the file's `config`, as it is typed."""
    for key, given in spelled.items():
        if is_own_setting(key) and (meant := _find_meant_setting(key, given, services)):
            fix = advise(
                _advise_moving(stack, key, given, meant),
                "If it is a setting of your own resources, give it another name",
            )
            yield Error((key,), f"has no effect. You may mean {format_key(meant)}", fix)


def refuse(settings: Settings) -> None:
    """Raise SettingsError if the settings' warnings have any error of `find_errors`."""
    slips = [error for error in settings.warnings if is_own_setting(str(error.place[0]))]
    if slips:
        stack = settings.stack
        raise SettingsError(stack, [messages.explain(error, stack) for error in slips])


def _find_meant_setting(key: str, given: object, services: Collection[str]) -> Place:
    """Return the setting of ours that a key spells, or () if it is the operator's."""
    namespace, _, name = key.partition(":")
    namespace = namespace.lower()
    if namespace in _SECTIONS:
        return _SECTIONS[namespace], name
    first, *rest = name.split(".")
    if place := _look_up(Settings, namespace, first):  # database:directHost
        return *place, *rest
    if namespace in services and (place := _look_up(ServiceConfig, first)):  # api:replicas
        return "services", namespace, *place, *rest
    place = _look_up(Settings, first)  # prod:stopped
    if not place:
        return ()
    # With a single value, `sentry:environment` cannot be meant as our section of that name.
    is_single = not (rest or _has_parts(given))
    return () if is_single and _is_a_section(list_fields(Settings)[place]) else (*place, *rest)


def _look_up(section: type[BaseModel], *names: str) -> Place:
    """Return the path of the field that has these names in upper or lower case, or ()."""
    wanted = [name.lower() for name in names]
    for place in list_fields(section):
        if [str(part).lower() for part in place] == wanted:
            return place
    return ()


def _is_a_section(field: FieldInfo) -> bool:
    kind = field.annotation
    return get_origin(kind) in (dict, tuple) or bool(messages.list_sections_in(kind))


def _has_parts(given: object) -> bool:
    return isinstance(given, list) or (isinstance(given, dict) and not is_encrypted(given))


def _advise_moving(stack: str, key: str, given: object, meant: Place) -> Step:
    """Return the commands that move the value. A secret is piped, so that it is not printed."""
    if _has_parts(given):
        return Step(f"move it to {format_key(meant)} in Pulumi.{stack}.yaml")
    text = str(as_text(given))
    field = messages.locate(names_in(meant)).field
    is_a_variable = meant[0] == "environment"
    if (
        isinstance(given, dict)
        or (field and messages.is_secret(field))
        or (is_a_variable and plaintext.is_secret(str(meant[-1]), text))
    ):
        place = ("secrets", *meant[1:]) if is_a_variable else meant
        source = f"{messages.suggest_get_command(stack, (key,))} |"
        store = messages.suggest_set_command(stack, place, source, secret=True)
    else:
        store = messages.suggest_set_command(stack, meant, shlex.quote(text))
    return Step("", f"{store} && {messages.suggest_remove_command(stack, (key,))}")
