"""Chooses the name under which a fix tells the operator to store a value as a secret."""

import re

from honeydue.config.models.base import Place
from honeydue.config.models.settings import Settings


def name_after_place(place: Place) -> str:
    """Return a secret's name for the value at `place`, such as WEB_DATABASE_URL.

    A shared variable keeps its name. A service's value gets one that begins with the service's,
    because the services with `secrets: all` get every secret as a variable. They would take
    another service's DATABASE_URL for their own.
    """
    if place[0] != "services":
        return str(place[-1])
    parts = [str(part) for part in place[1:] if part != "environment"]
    return re.sub(r"\W", "_", "_".join(parts), flags=re.ASCII).upper()


def choose_name(place: Place, settings: Settings) -> str:
    """Return `name_after_place`, with a suffix if a service's value would overwrite a setting."""
    name = name_after_place(place)
    while place[0] == "services" and (name in settings.secrets or name in settings.environment):
        name += "_2"
    return name
