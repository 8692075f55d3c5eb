"""Lists every text of the settings that reaches a pod, a build or a route.

The rules on secrets, references, placeholders, calls and other databases all judge this one list.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from graphlib import CycleError
from itertools import groupby
from typing import Any, Final, Literal

from honeydue.config.models import variables
from honeydue.config.models.base import Place
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings

Kind = Literal["secret", "variable", "argument", "command", "healthcheck", "file", "route", "other"]
"""An `argument` is a build's, `route` is a middleware's option, and `other` is in a `patch`."""
_COMMANDS: Final = ("command", "args", "entrypoint", "preDeploy", "healthcheck")
_NAMED_VALUE: Final = {"name", "value"}


@dataclass(frozen=True)
class GivenText:
    """One text, as the operator has written it."""

    place: Place
    kind: Kind
    name: str
    """The name of the variable, secret or header, or the option that precedes a word, or ""."""
    value: str = field(repr=False)
    service: Service | None = field(default=None, repr=False)
    """The service or `preDeploy` Job that has the text, or None for a shared one."""

    @property
    def is_expanded(self) -> bool:
        """True if Kubernetes replaces `$(NAME)` with a variable of the pod, and `$$` with `$`."""
        return self.service is not None and self.kind in ("variable", "command")


def list_texts(settings: Settings) -> Iterator[GivenText]:
    """Yield the secrets (decrypted), the shared variables, and the texts of every service."""
    for name, value in settings.secret_values.items():
        yield GivenText(("secrets", name), "secret", name, value)
    yield from _list_named_values(("environment",), "variable", settings.environment, None)
    for service in settings.services.values():
        yield from _list_texts_of_service(service)


def list_texts_by_pod(settings: Settings) -> Iterator[tuple[Service | None, list[GivenText]]]:
    """Yield the texts of `list_texts` in groups with the same `service`, which may recur.

    A rule can thus look up a pod's variables once for a group, and not for each of its texts.
    """
    for pod, texts in groupby(list_texts(settings), key=lambda text: text.service):
        yield pod, list(texts)


def expand_variables(pod: Service | None, settings: Settings) -> dict[str, str]:
    """Return a pod's variables and secrets as its container gets them, or the shared ones for None.

    A reference to a generated value other than PORT, such as `$(REDIS_URL)`, is left as it is.
    """
    if not pod:
        return settings.environment | settings.secret_values
    values = settings.values_of(pod.model_copy(update={"environment": {}}))
    if pod.port:
        values["PORT"] = str(pod.port)
    try:
        names = variables.sort_by_references(pod.environment)
    except CycleError:  # loading/checks.py reports it.
        return values | pod.environment
    for name in names:  # In its own value, a name still means the inherited variable.
        values[name] = variables.expand(pod.environment[name], values)
    return values


def expand(text: GivenText, values: Mapping[str, str]) -> str:
    """Return the text as its pod gets it. The result may contain secrets, so never print it.

    `values` are the pod's `expand_variables`. Only a service's variables and commands are expanded.
    """
    if not (text.service and text.is_expanded):
        return text.value
    if text.kind == "variable" and text.service.environment.get(text.name) == text.value:
        return values[text.name]
    return variables.expand(text.value, values)


def strip_comments(text: str) -> str:
    """Return a file's text without the comments that begin with `#` or `//`."""
    return re.sub(r"(?<!\S)(#|//).*", "", text)


def texts_in(place: Place, setting: object) -> Iterator[GivenText]:
    """Yield the texts in any raw setting, such as one of a stored release, with their names."""
    return _list_nested_texts(place, "other", setting, None)


def _list_texts_of_service(service: Service) -> Iterator[GivenText]:
    place = ("services", service.name)
    yield from _list_named_values((*place, "environment"), "variable", service.environment, service)
    yield from _list_words((*place, "entrypoint"), "command", service.entrypoint, service)
    yield from _list_words((*place, "command"), "command", service.command, service)
    if service.pre_deploy:
        step, job, of_job = service.pre_deploy, service.pre_deploy_job, (*place, "preDeploy")
        yield from _list_named_values((*of_job, "environment"), "variable", step.environment, job)
        yield from _list_words((*of_job, "entrypoint"), "command", step.entrypoint, job)
        yield from _list_words((*of_job, "command"), "command", step.command, job)
    if service.build:
        yield from _list_named_values(
            (*place, "build", "args"), "argument", service.build.args, service
        )
    check = service.healthcheck
    words = [check] if isinstance(check, str) else check
    for word in _list_words((), "healthcheck", words, service):
        # Compose's prefixes shift the words, so their indexes are not those of the stack file.
        yield GivenText((*place, "healthcheck"), word.kind, word.name, word.value, service)
    for path, file in service.files.items():
        if file.text is not None:
            yield GivenText((*place, "files", path, "text"), "file", "", file.text, service)
    for index, middleware in enumerate(service.middlewares):
        yield from _list_nested_texts(
            (*place, "middlewares", index), "route", middleware.spec, service
        )
    yield from _list_nested_texts((*place, "patch"), "other", service.patch, service)


def _list_named_values(
    place: Place, kind: Kind, values: Mapping[str, str], service: Service | None
) -> Iterator[GivenText]:
    for name, value in values.items():
        yield GivenText((*place, name), kind, name, value, service)


def _list_words(
    place: Place, kind: Kind, words: Sequence[Any], service: Service | None
) -> Iterator[GivenText]:
    """Yield a command's words. In `--api-token 123`, the option is the name of the next word."""
    option = ""
    for index, word in enumerate(map(str, words)):
        is_an_option = word.startswith("-")
        name = "" if is_an_option else option
        yield GivenText((*place, index), kind, name, word, service)
        option = word if re.fullmatch(r"--?[\w.-]+", word) else ""


def _list_nested_texts(
    place: Place, kind: Kind, given: object, service: Service | None
) -> Iterator[GivenText]:
    """Yield the texts in plain data, such as a middleware or a `patch`."""
    if isinstance(given, list) and place[-1] in _COMMANDS and not _has_sections(given):
        if place[-3:-2] in (("containers",), ("initContainers",)):
            kind = "command"
        yield from _list_words(place, kind, given, service)
    elif isinstance(given, list):
        for index, item in enumerate(given):
            yield from _list_nested_texts((*place, index), kind, item, service)
    elif isinstance(given, dict) and isinstance(place[-1], int) and given.keys() == _NAMED_VALUE:
        kind = "variable" if place[-2] == "env" else kind  # or a probe's header
        yield GivenText((*place, "value"), kind, str(given["name"]), str(given["value"]), service)
    elif isinstance(given, dict):
        for key, item in given.items():
            yield from _list_nested_texts((*place, key), kind, item, service)
    elif isinstance(given, str | int):
        yield GivenText(place, kind, _name_at(place), str(given), service)


def _has_sections(items: list[Any]) -> bool:
    return any(isinstance(item, dict | list) for item in items)


def _name_at(place: Place) -> str:
    """Return the key if it says what the value is. That of `{ secret: NAME }` does not."""
    parent, key = ["", *map(str, place)][-2:]
    is_chosen = parent in ("environment", "args") or parent.endswith("Headers")
    return key if is_chosen or key in ("release", "commit", "zoneId") else ""
