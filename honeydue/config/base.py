"""What all settings share: the base of a section, common types, and the form of an error."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any, Final

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    SecretStr,
    ValidationError,
    model_validator,
)
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails, PydanticCustomError

from honeydue.config import validators
from honeydue.config.validators import Check, matching

Place = tuple[str | int, ...]  # in the settings: ("operator", "apiCidrs", 0)
Error = tuple[Place, str, str]  # the place, the cause, and the right value, an Advice or ""
REMOVE: Final = "remove it"
"""Used in place of the right value when the fix is to remove the setting."""
INHERITED: Final = "inherited"
"""The release of images that were taken over from an old cluster, and name no commit."""
_CAUSES: Final = {
    "model_type": "must have fields of its own, such as { name: value }",
    "tuple_type": "must be a list, such as [first, second]",
}
"""For the errors in which pydantic would name a class of Python."""


class Advice(str):
    """A whole fix, used in place of the right value. `{stack}` becomes the stack's name."""


def names_in(place: Place) -> tuple[str, ...]:
    """Return a place without the numbers of lists."""
    return tuple(part for part in place if isinstance(part, str))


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


def errors_of(failure: ValidationError) -> Iterator[Error]:
    """Pydantic's errors, without the values that caused them."""
    for error in failure.errors(include_url=False, include_input=False):
        cause = error["msg"].removeprefix("Value error, ")
        yield error["loc"], _CAUSES.get(error["type"], cause), error.get("ctx", {}).get("value", "")


@dataclass(frozen=True)
class Matches(AfterValidator):
    """A validator that exposes its regular expression, so that the JSON Schema can include it."""

    pattern: str


def text(pattern: str, expected: str) -> Matches:
    """Require the whole value to match. `expected` completes the error "must be …"."""
    return Matches(matching(pattern, expected), pattern)


def as_text(value: object) -> object:
    """`pulumi config set --path` makes a number of 587, and a truth value of `true`."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, int) else value


def _true_or_false(value: object) -> object:
    """Pulumi hands both over as text. pydantic's own conversion would take `no` and `0` too."""
    return {"true": True, "false": False}.get(str(value), value)


def is_off(value: object) -> bool:
    """Return True for `false`, which turns an optional section off."""
    return as_text(value) == "false"


MAY_BE_OFF: Final = BeforeValidator(lambda value: None if is_off(value) else value)


def _commit(value: object) -> object:
    """`pulumi config set --path` makes a number of a commit without a letter."""
    return str(value) if type(value) is int and value >= 1_000_000 else value


YesOrNo = Annotated[bool, BeforeValidator(_true_or_false), Field(strict=True)]
WholeNumber = Annotated[int, Field(strict=True)]
Commit = Annotated[
    str,
    BeforeValidator(_commit),
    text(f"[0-9a-f]{{7,40}}|{INHERITED}", "a commit: 7 to 40 hexadecimal digits, in quotes"),
    AfterValidator(lambda commit: commit[:7] if len(commit) == 40 else commit),  # as images' tags
]
Folder = Annotated[str, text(r"[^~].*", "a path without ~, which only a shell knows")]


class Section(BaseModel):
    """Base class of the config models: immutable, with camelCase keys, rejecting unknown keys.

    `make reference` publishes each field's docstring. If a default is computed elsewhere, end the
    docstring with "Default: …".
    """

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        populate_by_name=True,
        validate_default=True,
        hide_input_in_errors=True,
    )

    @model_validator(mode="before")
    @classmethod
    def _without_empty_lines(cls, given: Any) -> Any:
        """`location:` with nothing behind it means the same as no such line."""
        if not isinstance(given, dict):
            return given
        return {key: value for key, value in given.items() if value is not None}


def secret(check: Check) -> AfterValidator:
    def checked(value: SecretStr) -> SecretStr:
        check(value.get_secret_value())
        return value

    return AfterValidator(checked)


Secret = Annotated[SecretStr, secret(validators.secret)]
