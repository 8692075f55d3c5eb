"""The rules of mistakes.py about secrets in plaintext, and references that stay literal."""

import re
import shlex
from collections.abc import Collection, Iterator
from typing import Final

from honeydue.config.changes import leaves_of_file
from honeydue.config.loading.messages import remove_command, set_command
from honeydue.config.loading.plaintext import has_a_secret
from honeydue.config.models import services
from honeydue.config.models.base import Error, Place
from honeydue.config.models.service_config import ALL
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.config.models.variables import references
from honeydue.errors import NEXT_LINE

_IN_A_PASSWORD: Final = r"([A-Za-z0-9._~!$&'()*+,;=:-]|%[0-9A-Fa-f]{2})*"  # RFC 3986, userinfo


def errors(settings: Settings) -> Iterator[Error]:
    known = {*settings.environment, *settings.secrets}
    in_plaintext = []
    for place, value in leaves_of_file(settings.config):
        # A middleware and a smoke test cannot take such a value from a secret.
        is_of_a_pod = place[0] == "services" and place[2] not in ("middlewares", "smokeTest")
        if (is_of_a_pod or place[0] == "environment") and has_a_secret(place, value):
            in_plaintext.append(place)
        elif place[0] in ("environment", "secrets") or place[2:4] == ("build", "args"):
            for name in _meant_references(str(value), known):
                if name in known or place[0] != "secrets":  # A password may have any characters.
                    cause = f"has $({name}), which only a service's `environment` would expand"
                    yield Error(place, cause, "move it there, or write the whole value")
        elif name := _unescaped_password(str(value), settings):
            cause = f"has $({name}) in a URL, but that password has characters that would break it"
            yield Error(place, cause, "refer to a second secret with it percent-encoded")
    revoke = "If it is a real secret and was ever committed, replace it at its issuer"
    for place in in_plaintext:
        fix = _encrypting(place, in_plaintext, settings) + NEXT_LINE + revoke
        yield Error(place, "looks like a secret, but is in plaintext", fix)
    for service in services.with_pre_deploy_jobs(settings.services):
        yield from _unresolved(service, settings, known)


def _unescaped_password(text: str, settings: Settings) -> str:
    url = re.search(r"://[^/\s]*:\$\((\w+)\)@", text)
    if url and not re.fullmatch(_IN_A_PASSWORD, settings.secret_values.get(url[1], "")):
        return url[1]
    return ""


def _encrypting(place: Place, places: list[Place], settings: Settings) -> str:
    """Return how to turn this setting into a secret, without undoing the other `places`' fixes."""
    stack, name = settings.stack, str(place[-1])
    taken = [*settings.secrets, *settings.environment, *(other[-1] for other in places)]
    if place[0] == "services" and taken.count(name) > 1:
        name = "_".join(str(part).upper() for part in place[1:] if part != "environment")
    name = re.sub(r"\W", "_", name)
    store = set_command(stack, ("secrets", name), "", secret=True)
    if place[0] == "environment":
        return f"{store} && {remove_command(stack, place)}"
    if place[-2] == "args":
        mount = (
            f"list it in build.secrets, and use RUN --mount=type=secret,id={name},env={place[-1]}"
        )
        return f"{store} && {remove_command(stack, place)}{NEXT_LINE}Then {mount}"
    if place[-2] != "environment":
        return "store it in honeydue:secrets, and write $(NAME), or for a file { secret: NAME }"
    steps = [store, set_command(stack, place, shlex.quote(f"$({name})"))]
    if (listed := settings.services[str(place[1])].secrets) != ALL:
        own = [other for other in places if other[:2] == place[:2] and other[-2] == "environment"]
        index = len(listed) + own.index(place)
        steps.append(set_command(stack, (*place[:2], "secrets", index), name))
    return " && ".join(steps)


def _meant_references(text: str, known: Collection[str]) -> list[str]:
    """`$(date)` is meant for a shell."""
    return [
        name
        for name in references(text)
        if name in known or re.fullmatch(r"[A-Z_][A-Z0-9_]*", name)
    ]


def _unresolved(service: Service, settings: Settings, known: Collection[str]) -> Iterator[Error]:
    """Kubernetes leaves a reference as it is if the container has no such variable."""
    place: Place = ("services", service.service_name)
    own = service.environment
    if service.is_pre_deploy_job and (job := settings.services[service.service_name].pre_deploy):
        place, own = (*place, "preDeploy"), job.environment
    texts: dict[tuple[str, str | int], str]
    texts = {("environment", name): text for name, text in own.items()}
    for field, words in (("entrypoint", service.entrypoint), ("command", service.command)):
        texts |= {(field, index): word for index, word in enumerate(words)}

    secrets = settings.secret_variables_of(service)
    given = {*settings.variables_of(service), *secrets, *service.environment}
    given |= {"KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"}
    if service.port:
        given.add("PORT")
    if settings.database_ca_of(service):
        given.add("PGSSLROOTCERT")
    for (field, part), text in texts.items():
        for name in _meant_references(text, known):
            if name == part:  # Only a value from `envFrom` can be extended: see pods.py.
                is_whole = secrets == settings.secrets_of(service) or text == f"$({name})"
                is_given = name in settings.variables_of(service) or (name in secrets and is_whole)
            else:
                is_given = name in given or (field != "environment" and name in str(service.patch))
            if not is_given:
                cause = (
                    f"has $({name}), but the pods get no such variable, so it would stay literal"
                )
                fix = f"add it to the service's `secrets` or `environment`, or write $$({name})"
                yield Error((*place, field, part), cause, fix)
