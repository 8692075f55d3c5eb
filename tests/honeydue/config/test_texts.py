"""The list of texts that the rules on secrets, references and databases judge."""

from collections.abc import Iterator
from typing import Any, get_args

from pydantic import BaseModel

from honeydue.config.models.base import names_in
from honeydue.config.models.service_config import ServiceConfig
from honeydue.config.models.service_parts import Middleware
from honeydue.config.models.texts import expand, expand_variables, list_texts
from tests.support.sample import config, settings, with_service

HAS_NO_FREE_TEXT = {
    # Names of secrets and services
    *("secrets", "build.secrets", "files.secret", "calls", "preDeploy.calls"),
    # Paths and hosts
    *("build.context", "build.dockerfile", "build.path", "writable", "assets", "hosts"),
    *("smokeTest.path", "middlewares.host", "middlewares.path"),
    # Other values of a fixed form
    *("image", "build.target", "build.commit", "schedule", "cpu", "memory", "disk"),
}
"""The fields of a service that the rules need not judge."""
EVERY_TEXT = with_service(
    "api",
    environment={"A": "text"},
    entrypoint=["text"],
    command=["text"],
    preDeploy={"entrypoint": ["text"], "command": ["text"], "environment": {"A": "text"}},
    build={"args": {"A": "text"}},
    healthcheck="/text",
    files={"/a": {"text": "text"}},
    middlewares=[
        {"headers": {"referrerPolicy": "text"}},
        {"rateLimit": {"average": 5, "period": "1s"}},
        {"ipAllowList": {"sourceRange": ["198.51.100.0/24"]}},
        {"basicAuth": {"secret": "USERS"}},
    ],
    patch={"hostname": "text"},
)


def list_text_fields(kind: Any, path: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the paths of the fields that can hold a text. A middleware's options count as one."""
    if kind in (str, Any):
        yield ".".join(path)
    elif isinstance(kind, type) and issubclass(kind, BaseModel):
        for field in kind.model_fields.values():
            inner = (*path, str(field.alias))
            if kind is Middleware:
                yield ".".join(inner)
            else:
                yield from list_text_fields(field.annotation, inner)
    else:
        parts = get_args(kind)
        for part in parts[1:] if getattr(kind, "__origin__", None) is dict else parts:
            yield from list_text_fields(part, path)


def test_no_field_of_a_service_escapes_the_list() -> None:
    """If this fails, list the new field in texts.py, and give it a value in EVERY_TEXT."""
    listed = set()
    for text in list_texts(settings(EVERY_TEXT, config("secrets.USERS", "anna:{SHA}abc="))):
        if text.place[:2] == ("services", "api"):
            names = [name for name in names_in(text.place[2:]) if not name.startswith("/")]
            listed.update(".".join(names[: end + 1]) for end in range(len(names)))

    assert set(list_text_fields(ServiceConfig)) - listed == HAS_NO_FREE_TEXT


def test_every_text_of_a_service_is_listed_with_its_name() -> None:
    container = {"name": "api", "env": [{"name": "D", "value": "text"}], "args": ["--e", "text"]}
    change = with_service(
        "api",
        environment={"A": "text"},
        command=["serve", "--b", "text"],
        preDeploy={"command": ["text"], "environment": {"C": "text"}},
        build={"args": {"F": "text"}},
        files={"/etc/a": {"text": "text"}},
        middlewares=[{"headers": {"customResponseHeaders": {"X-G": "text"}}}],
        patch={"containers": [container], "hostname": "text"},
    )
    texts = [text for text in list_texts(settings(change)) if text.value == "text"]
    assert sorted((text.kind, text.name) for text in texts) == [
        ("argument", "F"),
        ("command", ""),
        ("command", "--b"),
        ("command", "--e"),
        ("file", ""),
        ("other", ""),
        ("route", "X-G"),
        ("variable", "A"),
        ("variable", "C"),
        ("variable", "D"),
    ]


def test_a_text_is_expanded_as_kubernetes_does() -> None:
    own = {"A": "$(DB_HOST) $$(B) $(date)", "DB_HOST": "direct.$(DB_HOST)"}
    files = {"/etc/a": {"text": "$(A)"}}
    parsed = settings(with_service("api", environment=own, command=["$(A)"], files=files))
    values = expand_variables(parsed.services["api"], parsed)
    texts = [text for text in list_texts(parsed) if text.place[:2] == ("services", "api")]
    expanded = {text.place[2:]: expand(text, values) for text in texts}
    host = f"direct.{parsed.environment['DB_HOST']}"
    assert expanded["environment", "DB_HOST"] == host
    assert expanded["command", 0] == f"{host} $(B) $(date)"
    assert expanded["files", "/etc/a", "text"] == "$(A)"
