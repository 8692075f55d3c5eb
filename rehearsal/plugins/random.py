"""The fake `random` provider, which only generates alphanumeric passwords."""

# ruff: noqa: ARG002 - all resources share the same method signatures

import secrets
import string
from typing import Any, ClassVar

from rehearsal.plugins.provider import Properties, Provider, Resource, Step


class Password(Resource):
    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        characters = string.ascii_letters + string.digits
        result = "".join(secrets.choice(characters) for _ in range(step.new["length"]))
        return "none", {"result": result}  # Pulumi stores IDs in plaintext, so use a dummy ID.


class RandomProvider(Provider):
    resources: ClassVar = {
        "RandomPassword": Password(replaces={"length", "special"}, outputs={"result"})
    }
