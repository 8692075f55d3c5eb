"""What the operator has typed is what arrives: finds the texts that YAML or Pulumi has changed."""

import re
from collections.abc import Iterator
from typing import Final

from honeydue.config.changes import Config, leaves, leaves_of_file
from honeydue.config.loading.messages import QUOTE, locate
from honeydue.config.loading.yaml_tree import NUMBER, CutOff, Plain, resolve_scalars
from honeydue.config.models.base import MAY_BE_OFF, Error, Place, as_text, names_in

_DATE_OF_GO: Final = r"\d{4}-\d\d-\d\d [\d:.]+ [+-]\d{4} \S+"
_MAY_CHANGE: Final = rf"(?!(0|-?[1-9]\d{{0,14}})$){NUMBER}|True|TRUE|False|FALSE"
_NO_STRING: Final = (
    "must be a string, but YAML reads it as a number or a boolean. Any `pulumi config set` "
    "respells those, such as +15551234567 as 15551234567, and 01234 as 668"
)


def find_errors(given: Config, spelled: Config) -> Iterator[Error]:
    """Yield an error for each value that YAML or Pulumi changes from what was typed.

    A value may also differ from the file because `ops deploy` has set another commit, so only a
    difference that the spelling explains is an error. A variable that YAML reads as a number or a
    boolean is an error even if it is unchanged, because `pulumi config set` could respell it.
    """
    spellings = dict(leaves_of_file(spelled))
    for place, value in leaves(given):
        typed = spellings.get(place)
        is_quoted = type(typed) is str and typed == value
        if re.fullmatch(_DATE_OF_GO, str(value)) and not is_quoted:
            cause = "is read as a date, which Pulumi rewrites with a time and a zone"
            yield _needs_quotes(place, cause, f"restore the date's own spelling, and {QUOTE}")
        elif isinstance(typed, CutOff) and _is_a_variable(place):
            cause = "ends before its #, which begins a comment"
            yield _needs_quotes(
                place, cause, f"{QUOTE}. If it is a comment, add a space after the #"
            )
        elif isinstance(resolve_scalars(typed), int | float) and _is_a_variable(place):
            yield _needs_quotes(
                place, _NO_STRING, f"check that it is the value you meant, and {QUOTE}"
            )
        elif isinstance(typed, str) and typed != as_text(value) and _is_text(place):
            yield from _compare_with_typed(place, typed, value)


def _compare_with_typed(place: Place, typed: str, value: object) -> Iterator[Error]:
    if typed[:1].isspace() and typed.split() == str(value).split():
        yield Error(place, "begins with an empty line, which Pulumi drops", "delete that line")
    elif not isinstance(typed, Plain):
        return
    elif value is None and typed.startswith("#"):
        cause = "is read as nothing, because # begins a comment"
        yield _needs_quotes(place, cause, f"{QUOTE}. If it is a comment, add a space after the #")
    elif value is None and _is_an_item(place) and place[0] != "secrets":
        yield _needs_quotes(place, "is read as nothing", f"delete it, or {QUOTE}")
    elif typed.startswith("!"):
        yield _needs_quotes(place, "begins with !, so YAML reads its first word as a tag", QUOTE)
    elif re.fullmatch(_MAY_CHANGE, typed) and (not isinstance(value, str) or value.isdigit()):
        yield _needs_quotes(
            place, "is read as a number or a boolean, which changes its spelling", QUOTE
        )


def _needs_quotes(place: Place, cause: str, fix: str) -> Error:
    return Error(place, cause, fix, needs_quotes=True)


def _is_a_variable(place: Place) -> bool:
    """Return True for a variable or a build argument, also in a `patch`."""
    names = names_in(place)
    if names[:1] == ("services",):
        is_patched = names[2:3] == ("patch",) and names[-2:] == ("env", "value")
        sections = (("environment",), ("preDeploy", "environment"), ("build", "args"))
        return is_patched or names[2:-1] in sections
    return names[:-1] == ("environment",)


def _is_text(place: Place) -> bool:
    """Return True if the exact spelling of this setting matters.

    Only the value of a quantity or a switch matters. A `patch` has Kubernetes's own types.
    """
    field = locate(names_in(place)).field
    if not field or field.alias == "cpu" or MAY_BE_OFF in field.metadata:
        return False
    return not re.search(r"\b(int|bool|Any)\b", str(field.annotation))


def _is_an_item(place: Place) -> bool:
    """Return True if the place is an item of a list or a map, and not a model's field.

    A field without a value is unset, but an item of a list or a map has no default.
    """
    return locate(names_in(place)).field is locate(names_in(place[:-1])).field
