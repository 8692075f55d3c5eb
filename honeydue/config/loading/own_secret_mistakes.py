"""The rules of mistakes.py that only a service's own secrets can break."""

from collections.abc import Iterator

from honeydue.advice import Step, advise
from honeydue.config.loading.messages import suggest_remove_command, suggest_unset_command
from honeydue.config.models import variables
from honeydue.config.models.base import Error
from honeydue.config.models.own_secrets import name_of, owner_of
from honeydue.config.models.services import REDIS
from honeydue.config.models.settings import Settings


def find_errors(settings: Settings) -> Iterator[Error]:
    """Yield an error for a secret without its service, or whose name that service already uses."""
    stack = settings.stack
    for key in filter(owner_of, settings.secrets):
        owner, name, place = owner_of(key), name_of(key), ("secrets", key)
        service = settings.services.get(owner)
        if not service:
            # No similar name is suggested, because a removed service's secret is not another's.
            fix = advise(
                Step("if you have removed the service", suggest_unset_command(stack, place)),
                f"If you have renamed it, rename this key in Pulumi.{stack}.yaml too",
            )
            yield Error(place, f"belongs to {owner}, but there is no such service", fix)
        elif name in variables.OF_REDIS and REDIS in service.calls:
            fix = advise(
                Step("", suggest_unset_command(stack, place)),
                f"To use another Redis instead, remove redis from the `calls` of {owner}",
            )
            yield Error(place, f"is set automatically while {owner} has redis in its `calls`", fix)
        elif name not in variables.references(service.environment.get(name, f"$({name})")):
            variable = ("services", owner, "environment", name)
            fix = advise(
                Step("to keep the secret", suggest_remove_command(stack, variable)),
                Step("to keep this value", suggest_remove_command(stack, place)),
            )
            yield Error(variable, f"is also the secret {key}, which the pods would not get", fix)
