"""Wrong settings as the operator reads them: the setting, the cause, and the line that fixes it."""

from __future__ import annotations

import difflib
import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic.fields import FieldInfo
from pydantic_core import InitErrorDetails, PydanticCustomError

from honeydue.config.variables import ENVIRONMENT, REMOVE, SECRETS, Error, Place

Fields = Mapping[Place, FieldInfo]
_VARIABLES: Final = {"environment": ENVIRONMENT, "secrets": SECRETS}


@dataclass(frozen=True)
class Problem:
    setting: str  # "honeydue:dns.zoneId"
    cause: str  # never repeats the value: it may be a secret in the wrong place
    fix: str  # a command, or an edit of the settings file

    def __str__(self) -> str:
        return f"  {self.setting}\n    cause: {self.cause}\n    fix:   {self.fix}"


class SettingsError(Exception):
    def __init__(self, stack: str, problems: Iterable[Problem]) -> None:
        self.problems = sorted(problems, key=lambda problem: _numbered(problem.setting))
        super().__init__(stack, self.problems)

    def __str__(self) -> str:
        text = f"{len(self.problems)} wrong or missing settings of stack {self.args[0]}."
        text += " Nothing was changed.\n\n" + "\n\n".join(map(str, self.problems))
        if any("--secret" in problem.fix for problem in self.problems):
            text += "\n\n`pulumi config set --secret` without a value asks for it and hides it."
        return f"{text}\n`python -m ops init` asks for everything that is missing."


def _numbered(setting: str) -> str:
    """A key for sorting, with which entry 9 comes before entry 10."""
    return re.sub(r"\d+", lambda number: number[0].zfill(5), setting)


def refuse(*errors: Error) -> None:
    """Lets a validator of pydantic raise several errors at once, each at its own place."""
    details = [
        InitErrorDetails(
            type=PydanticCustomError("value_error", cause, {"value": right}), loc=place, input=None
        )
        for place, cause, right in errors
    ]
    if details:
        raise ValidationError.from_exception_data("settings", details)


def fields(section: type[BaseModel], place: tuple[str, ...] = ()) -> dict[Place, FieldInfo]:
    """Every setting by its place, without the numbers of lists."""
    found: dict[Place, FieldInfo] = {}
    for field in section.model_fields.values():
        here = (*place, str(field.alias))
        found[here] = field
        for kind in (field.annotation, *get_args(field.annotation)):
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                found |= fields(kind, here)
    return found


def is_secret(field: FieldInfo) -> bool:
    return "SecretStr" in str(field.annotation)  # also in `… | None`


def explain(error: Error, known: Fields, stack: str) -> Problem:
    place, cause, right = error
    names = tuple(part for part in place if isinstance(part, str))
    if not all(re.fullmatch(r"[A-Za-z][A-Za-z0-9_.:-]{0,63}", name) for name in names):
        # Such a name may be a secret that was pasted there, so it is not shown.
        cause = "contains a key that is not a name"
        return Problem(_key(place[:-1] or ("",)), cause, f"delete that key in Pulumi.{stack}.yaml")
    if right == REMOVE:
        return Problem(_key(place), cause, _remove(place, stack))
    if names[1:] and names[0] in _VARIABLES:
        return Problem(_key(place), cause, _set_variable(place, right, stack))
    if names not in known:
        return Problem(_key(place), "is unknown", _rename_or_remove(place, names, known, stack))
    if keys := _keys_in(names, known):
        fix = f"correct {names[-1]} in Pulumi.{stack}.yaml; it has {', '.join(keys)}"
        return Problem(_key(place), cause, fix)
    return Problem(_key(place), cause, _set_field(place, known[names], right, stack))


def _keys_in(section: Place, known: Fields) -> list[str]:
    return sorted(str(place[-1]) for place in known if place[:-1] == section)


def _rename_or_remove(place: Place, names: tuple[str, ...], known: Fields, stack: str) -> str:
    if close := difflib.get_close_matches(names[-1], _keys_in(names[:-1], known), n=1):
        return f"write {close[0]} instead of {names[-1]} in Pulumi.{stack}.yaml"
    return _remove(place, stack)


def _set_variable(place: Place, right: str, stack: str) -> str:
    """Each variable of the application knows its own example."""
    variable = next((each for each in _VARIABLES[str(place[0])] if each.name == place[1]), None)
    if place[0] == "secrets":
        return _set(place, variable.source if variable else "", stack, secret=True)
    return _set(place, right or (variable and variable.example) or "VALUE", stack)


def _set_field(place: Place, field: FieldInfo, right: str, stack: str) -> str:
    example = str(field.examples[0]) if field.examples else ""
    if is_secret(field):
        return _set(place, example, stack, secret=True)
    if get_origin(field.annotation) is tuple and isinstance(place[-1], str):
        place = (*place, 0)  # the first entry of a list
    has_default = field.default and not field.is_required()
    default = shlex.quote(str(field.default).lower()) if has_default else "VALUE"
    return _set(place, right or example or default, stack)


def _remove(place: Place, stack: str) -> str:
    return f"pulumi config rm -s {stack} {'--path ' * bool(place[1:])}{_quoted(place)}"


def _set(place: Place, value: str, stack: str, *, secret: bool = False) -> str:
    """The command. `value` may also be a file (`< ca.pem`) or a program (`openssl … |`)."""
    words = ["pulumi config set", f"-s {stack}", "--secret" * secret, "--path" * bool(place[1:])]
    command = " ".join([*filter(None, words), _quoted(place)])
    return f"{value} {command}" if value.endswith("|") else f"{command} {value}".strip()


def _quoted(place: Place) -> str:
    return shlex.quote(_key(place))


def _key(place: Place) -> str:
    """`honeydue:cluster.nodes[0].name`"""
    text = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in place)[1:]
    return text if ":" in text else f"honeydue:{text}"
