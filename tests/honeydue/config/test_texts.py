"""The list of texts that the rules on secrets, references and databases judge."""

from honeydue.config.models.texts import expand, expand_variables, list_texts
from tests.support.sample import settings, with_service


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
