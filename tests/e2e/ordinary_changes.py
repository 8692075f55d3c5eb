"""The changes that an operator makes on ordinary days, and what must hold if their deploy fails."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from tests.support.actions import SET, change, objects, output_of, templates
from tests.support.operator import OPS, STACK_FILE, Operator

NEW_HOST: Final = "app.honeydue.test"
_KINDS: Final = "cronjobs,services,ingresses,middlewares,networkpolicies"


def add_a_variable(operator: Operator) -> None:
    operator.must(*SET, "--type", "string", "honeydue:environment.FEATURE_PHOTOS", "on")


def add_a_secret(operator: Operator) -> None:
    operator.must(*SET, "--secret", "honeydue:secrets.STRIPE_KEY", typed="a-new-secret-of-today")


def _set(service: str, **fields: Any) -> Callable[[Operator], None]:
    return partial(change, services={service: fields})


CHANGES: Final[dict[str, Callable[[Operator], None]]] = {
    "a variable": add_a_variable,
    "a new secret": add_a_secret,
    "a host": _set("admin", hosts=["admin", "app"]),
    "a job": _set("digest", build={"target": "api"}, schedule="0 3 * * *", secrets="all"),
    "a service": _set("importer", build={"target": "api"}, secrets="all"),
    "replicas": _set("api", replicas=3),
    "a port": _set("admin", port=3001),
    "a file": _set("admin", files={"/etc/banner.txt": {"text": "Closed on Sunday\n"}}),
    "a middleware": _set("api", middlewares=[{"headers": {"frameDeny": True}}]),
}


def what_runs(operator: Operator) -> object:
    """Return the pods' templates, and the names of the other objects and of the DNS records."""
    records = operator.fake_state("cloudflare")["records"].values()
    names = sorted(objects(operator, _KINDS))
    return templates(operator), names, sorted(record["name"] for record in records)


@contextmanager
def leaving_no_trace(operator: Operator) -> Iterator[None]:
    """Assert that production is healthy and unchanged after the block, and undo its edits."""
    file = operator.checkout / STACK_FILE
    settings, before = file.read_text(), what_runs(operator)
    yield
    assert output_of(operator, *OPS, "status").endswith("healthy\n")
    assert what_runs(operator) == before
    file.write_text(settings)
    assert operator.changes() == {}


def assert_no_false_alarm(text: str) -> None:
    assert not re.search("DANGER|manual", text)
