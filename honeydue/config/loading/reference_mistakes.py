"""The rules of mistakes.py about references: each is expanded, or else refused."""

import re
from collections.abc import Collection, Iterator
from typing import Any, Final

from honeydue.config.models.base import Error
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.config.models.texts import GivenText, list_texts
from honeydue.config.models.variables import OF_REDIS, references

_IN_A_PASSWORD: Final = r"([A-Za-z0-9._~!$&'()*+,;=:-]|%[0-9A-Fa-f]{2})*"  # RFC 3986, userinfo
_OF_COMPOSE: Final = re.compile(
    r"""\$(\w+)                         # $SECRET_KEY
      | \$\{ (\w+) (?::?[-?+].*)? \}    # ${SECRET_KEY}, ${SECRET_KEY:-default}""",
    re.VERBOSE,
)
_MOVE_IT: Final = "move it to a service's `environment`, or write the whole value"
_INSTEAD: Final = {
    "file": "write the whole value. With a secret in it, store the whole file in honeydue:secrets, "
    "and mount it with { secret: NAME }",
    "route": "write the whole value. Traefik can take a header's value from no variable or secret",
    "healthcheck": 'write the whole value, or use CMD-SHELL, in which "$NAME" is the variable',
}
"""What to do instead of a reference, by the kind of the text."""


def find_errors(settings: Settings) -> Iterator[Error]:
    """Yield an error for each reference to a variable that will not be expanded as intended."""
    for text in list_texts(settings):
        known = _list_known_names(text, settings)
        yield from _check_compose_syntax(text, known)
        yield from _check_double_dollars(text)
        if text.is_expanded:
            yield from _check_password_in_url(text, settings)
            yield from _check_unresolved_references(text, settings, known)
        else:
            yield from _check_unexpanded_references(text, known)


def _list_known_names(text: GivenText, settings: Settings) -> set[str]:
    """Return the variable names that a text may mean, even those that its pod does not get."""
    names = {*settings.environment, *settings.secrets, *OF_REDIS}
    if text.service:
        names.update(text.service.environment)
        if text.service.port:
            names.add("PORT")
    return names


def _check_compose_syntax(text: GivenText, known: Collection[str]) -> Iterator[Error]:
    """Yield an error if the whole value is `$NAME` or `${NAME}`, as in Docker Compose.

    Inside a longer value, `$NAME` may be meant for a shell or for the application.
    """
    found = _OF_COMPOSE.fullmatch(text.value)
    if not found or text.kind not in ("secret", "variable", "argument"):
        return
    name = found[1] or found[2]
    if name in known:
        cause = f"refers to {name} as Compose does, but nothing expands that, so it stays literal"
        fix = f"write $({name}) in a service's `environment`, or write the whole value"
        yield Error(text.place, cause, fix)


def _check_double_dollars(text: GivenText) -> Iterator[Error]:
    """Yield an error for a `$$` in a command, which Kubernetes turns into `$`.

    Before a name or a bracket, as in `$$HOME` or `$$(date)`, the escape is deliberate.
    """
    if text.kind not in ("command", "healthcheck"):
        return
    if re.search(r"\$\$(?![\w({$])", text.value.replace("$$$$", " ")):
        yield Error(text.place, "has $$, which Kubernetes turns into $", "write $$$$ to get $$")


def _check_unexpanded_references(text: GivenText, known: Collection[str]) -> Iterator[Error]:
    """Yield an error for a `$(NAME)` in a text that Kubernetes does not expand.

    An unknown name counts only in a variable or a build argument, and only in capitals.
    """
    # A password, or a script in a file, may have `$(A)` for its own reasons.
    may_be_unknown = text.kind in ("variable", "argument")
    for name in _list_intended_references(text.value, known):
        if name in known or may_be_unknown:
            cause = f"has $({name}), which only a service's `environment` or `command` would expand"
            yield Error(text.place, cause, _INSTEAD.get(text.kind, _MOVE_IT))


def _check_password_in_url(text: GivenText, settings: Settings) -> Iterator[Error]:
    """Yield an error if a URL's password is `$(NAME)`, and that secret needs percent-encoding."""
    url = re.search(r"://[^/\s]*:\$\((\w+)\)@", text.value)
    if url and not re.fullmatch(_IN_A_PASSWORD, settings.secret_values.get(url[1], "")):
        cause = f"has $({url[1]}) in a URL, but that password has characters that would break it"
        yield Error(text.place, cause, "refer to a second secret with it percent-encoded")


def _list_intended_references(text: str, known: Collection[str]) -> list[str]:
    """Return each `$(NAME)` in the text that seems to be meant for Kubernetes.

    A name that is unknown and not in capitals, as in `$(date)`, is meant for a shell.
    """
    return [
        name
        for name in references(text)
        if name in known or re.fullmatch(r"[A-Z_][A-Z0-9_]*", name)
    ]


def _check_unresolved_references(
    text: GivenText, settings: Settings, known: Collection[str]
) -> Iterator[Error]:
    """Yield an error for each `$(NAME)` whose variable the pods do not get.

    Kubernetes leaves a reference as it is if the container has no such variable.
    """
    assert text.service
    workloads = [text.service]
    pre_deploy = text.service.pre_deploy
    if text.place[2] == "entrypoint" and pre_deploy and not pre_deploy.entrypoint:
        job = text.service.pre_deploy_job
        if job:
            workloads.append(job)  # It inherits the entrypoint.
    for name in _list_intended_references(text.value, known):
        if not all(_is_given(name, text, workload, settings) for workload in workloads):
            cause = f"has $({name}), but the pods get no such variable, so it would stay literal"
            fix = f"add it to the service's `secrets` or `environment`, or write $$({name})"
            yield Error(text.place, cause, fix)


def _is_given(name: str, text: GivenText, service: Service, settings: Settings) -> bool:
    """Return True if the container has this variable by the time that it expands the text."""
    if name in ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"):
        return True
    is_patched = text.place[2] == "patch"
    if is_patched:
        container: Any = service.patch[str(text.place[3])][text.place[4]]
        if "envFrom" in container or f"'name': '{name}'" in str(container.get("env")):
            return True
        if container.get("name") != service.service_name:
            return False  # A sidecar gets none of the service's variables.
    shared, secrets = settings.variables_of(service), settings.secret_variables_of(service)
    if text.kind == "variable" and name == text.name:
        # Only a value from `envFrom` can be extended: see pods.py.
        is_whole = secrets == settings.secrets_of(service) or text.value == f"$({name})"
        return name in shared or (name in secrets and is_whole)
    given = {*shared, *secrets, *service.environment}
    if service.port:
        given.add("PORT")
    if settings.database_ca_of(service):
        given.add("PGSSLROOTCERT")
    return name in given or (text.kind == "command" and name in str(service.patch))
