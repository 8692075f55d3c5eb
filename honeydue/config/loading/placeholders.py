"""The rule of mistakes.py about values that are still a sample's placeholder."""

from collections.abc import Iterable, Iterator

from honeydue.advice import Part, Step, advise
from honeydue.config.changes import Config, leaves, value
from honeydue.config.loading import plaintext_mistakes
from honeydue.config.loading.messages import suggest_set_command
from honeydue.config.models import validators
from honeydue.config.models.base import Error
from honeydue.config.models.settings import Settings
from honeydue.config.models.texts import GivenText, list_texts, strip_comments


def find_in_shared_values(stack: str, given: Config) -> Iterator[Error]:
    """Yield an error for each variable or secret that is a placeholder.

    This needs no valid settings, so that a new stack file gets one list of all that it lacks.
    """
    zone = str(value(given, "dns.zone"))
    public = [str(entry) for _, entry in leaves(given.get("public") or [])]
    for place, setting in leaves(given):
        if place[0] not in ("environment", "secrets") or not isinstance(setting, str):
            continue
        if place[0] == "secrets":  # A variable may be `todo`, but no secret is.
            if validators.is_placeholder(_hide_zone(setting, zone).upper()):
                yield Error(place, validators.PLACEHOLDER)
            continue
        text = GivenText(place, "variable", str(place[-1]), setting)
        if validators.is_placeholder(_hide_zone(setting, zone)) and not _is_meant(text, public):
            replace = Step("", suggest_set_command(stack, place, "VALUE"))
            fix = advise(replace, _advise_listing(text, stack))
            yield Error(place, validators.PLACEHOLDER, fix)


def find_in_services(settings: Settings) -> Iterator[Error]:
    """Yield an error for a sample's placeholder in a service's variable, build argument or file.

    A file may mention example.com for its own reasons, so only a marker such as CHANGE-ME counts.
    """
    for text in list_texts(settings):
        if text.kind == "file":
            is_unchanged = validators.asks_to_be_changed(strip_comments(text.value))
            cause = "still has a placeholder such as CHANGE-ME or REPLACE_ME"
        elif text.service and text.kind in ("variable", "argument"):
            is_unchanged = validators.is_placeholder(_hide_zone(text.value, settings.dns.zone))
            cause = "still has a sample's placeholder"
        else:
            continue
        if is_unchanged and not _is_meant(text, settings.public):
            fix = advise(
                f"write your own value in Pulumi.{settings.stack}.yaml",
                f"If it is a secret: {plaintext_mistakes.describe_encrypting(text)}",
                _advise_listing(text, settings.stack),
            )
            yield Error(text.place, cause, fix)


def _hide_zone(text: str, zone: str) -> str:
    """Replace the stack's own zone, which is no placeholder even if it is example.com."""
    return text.replace(zone, "own.zone")


def _is_meant(text: GivenText, public: Iterable[str]) -> bool:
    """Return True if `honeydue:public` lists the text, and its value is not our own marker.

    A staging stack gets production's list, and that marker in place of production's values.
    """
    return text.value != validators.MISSING and plaintext_mistakes.is_listed_as_public(text, public)


def _advise_listing(text: GivenText, stack: str) -> Part:
    if text.value == validators.MISSING:
        return ()
    return f"If the value is meant: {plaintext_mistakes.describe_listing(text, stack)}"
