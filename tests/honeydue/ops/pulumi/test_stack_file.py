"""Test stack files as people type and save them. `production` has the real Pulumi CLI."""

from __future__ import annotations

import json
import os
import random
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest
import yaml

from honeydue.advice import format_fix
from honeydue.config import changes
from honeydue.config.loading import limits, spelling, stack_file
from honeydue.config.loading.messages import SettingsError
from honeydue.errors import OpsError
from honeydue.ops.commands import init
from honeydue.ops.pulumi.stack import Stack
from honeydue.production.application.pods import PodConfiguration, pod_spec
from tests.support import sample
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.minimal_stack import Production
from tests.support.sampling import SEED

# What is typed arrives, or is refused

KEPT = (
    *("587", "-10", "0", "true", "no", "on", "12:30", "=", "1.2.3", "2027-02-30", "a#b"),
    *("109876543210987654", "12e4567", "0x", "+", "<<"),
)
CHANGED = (
    *("True", "FALSE", "108234567890123456789", "18446744073709551615", "01234", "0924653", "-0"),
    *("+15551234567", "0o17", "0b11", "0x1F", "1_000", "2.0", "1e3", "#ff6600", "null", "~", ""),
    *("2027-01-01", "2027-01-01T10:00:00Z", "2027-01-01 00:00:00 +0000 UTC", "!abc", "! a", "&abc"),
)


def refused(production: Production) -> dict[str, str]:
    """Return the fix for each setting that is refused for its spelling."""
    with pytest.raises(SettingsError) as caught:  # Most settings are missing too.
        stack_file.validate("test", (s := production.stack.settings).decrypted(), s.file)
    fixes = {problem.setting: format_fix(problem.fix) for problem in caught.value.problems}
    assert "put it in quotes" in next(iter(fixes.values())), "before any `pulumi config set`"
    return {setting: fix for setting, fix in fixes.items() if "put it in quotes" in fix}


SECTIONS = (
    "  environment:",
    "  services:\n    api:\n     preDeploy:\n      environment:",
    "     middlewares:\n     - headers:\n        customResponseHeaders:",
)


def test_an_unquoted_text_arrives_as_typed_or_needs_quotes(production: Production) -> None:
    lines = [f"CHANGED_{n}: {text}" for n, text in enumerate(CHANGED)]
    lines += [f"KEPT_{n}: {text}" for n, text in enumerate(KEPT)]
    lines += [f'QUOTED_{n}: "{text}"' for n, text in enumerate(CHANGED)]
    settings = production.stack.settings
    sections = [("\n" + " " * 10).join([section, *lines]) for section in SECTIONS]
    settings.file.write_text("\n".join(["config:", *sections]))
    names = Counter(setting.rpartition(".")[2] for setting in refused(production))
    expected = {f"CHANGED_{n}": len(SECTIONS) for n in range(len(CHANGED))}
    for text in ("587", "-10", "0", "true", "109876543210987654"):
        expected[f"KEPT_{KEPT.index(text)}"] = 2  # A variable must be a string, unlike a header.
    assert names == expected
    arrived = {place[-1]: str(text).lower() for place, text in changes.leaves(settings.decrypted())}
    assert [arrived[f"KEPT_{n}"] for n in range(len(KEPT))] == list(KEPT)


def test_only_texts_need_quotes(production: Production) -> None:
    production.stack.settings.file.write_text("""\
config:
  honeydue:release: 012345670
  honeydue:protect: False
  honeydue:alerts: False
  honeydue:cluster:
    location: # the default
  honeydue:services:
    api:
      primary: True
      cpu: 0.50
      stopSeconds: 1_000
      egress: [+587]
      patch: { defaultMode: 0400, dnsPolicy: null }
      environment:
      command: [sleep, 010]
      preDeploy: [migrate, True]
      middlewares:
        - basicAuth: { realm: 007 }
        - headers:
            referrerPolicy: #none
""")
    assert {setting.removeprefix("honeydue:services.api.") for setting in refused(production)} == {
        *("honeydue:release", "command[1]", "preDeploy[1]", "middlewares[0].basicAuth.realm"),
        "middlewares[1].headers.referrerPolicy",
    }


def test_setting_a_secret_keeps_every_other_line(production: Production) -> None:
    settings = production.stack.settings
    lines = "".join(f"    X{n}: {text}\n" for n, text in enumerate((*CHANGED, *KEPT)))
    settings.file.write_text(text := settings.file.read_text() + lines, "utf-16")
    settings.set("honeydue:secrets.KEY", "0123", secret=True)
    settings.set("docker:registryAuth[0].username", "anna")
    assert settings.file.read_text("utf-16").startswith(text)
    assert settings.decrypted()["honeydue:secrets"] == {"KEY": "0123"}
    assert settings.decrypted()["docker:registryAuth"] == [{"username": "anna"}]


def test_init_keeps_every_line_while_pulumi_creates_the_stack(production: Production) -> None:
    file = production.folder / "Pulumi.new.yaml"
    file.write_text(text := "config:\n  honeydue:environment:\n    ZIP: 01234\n")
    init._open_stack(Stack.open("new"))
    assert file.read_text().startswith(f'{text}encryptionsalt: "v1:')


def typed(prod: FakeProduction, text: str) -> None:
    prod.edit({"honeydue:environment.X": "TYPED"})
    block = yaml.safe_dump(yaml.safe_load(prod.file.read_text()))
    prod.file.write_text(block.replace("TYPED", text))


@pytest.mark.parametrize("text", ["True", "#ff6600"])
def test_a_misread_value_is_refused_unless_it_is_deployed(prod: FakeProduction, text: str) -> None:
    program = FakeProgram(prod)
    typed(prod, text)
    prod.refuses("deploy bbbbbbb --yes", "put it in quotes")
    content = prod.file.read_text()
    program.up({"release": "bbbbbbb"})
    prod.file.write_text(content.replace("aaaaaaa", "bbbbbbb"))
    assert prod.ops("deploy ccccccc --yes") == 0
    (warning,) = prod.stack.settings.checked(program.history.in_use).warnings
    assert "put it in quotes" in format_fix(warning.fix)


PIECES = (
    *CHANGED,
    *KEPT,
    *" \n\n\t\r\"'\\#:-,[]{}&*!|>%@`$aé😀\x85\xa0\u2028\ufeff\x1b\x7f",
    *(": ", " #", "- ", "---", "\r\n", "$$", "$(A)"),
)


@pytest.mark.sampled
def test_any_text_survives_the_file_an_edit_and_the_pod_or_is_refused(
    production: Production,
) -> None:
    chance = random.Random(SEED)
    texts = {f"V{n}": "".join(chance.choices(PIECES, k=chance.randint(1, 5))) for n in range(300)}
    # Pulumi refuses the whole file for such a text.
    texts = {
        name: text for name, text in texts.items() if not re.match(r"\s*\t[^\0]*\n|\n\t", text)
    }
    settings = production.stack.settings
    settings.write(
        {"honeydue:environment": texts, "honeydue:services.api.command": [*texts.values()]}
    )
    settings.write({"honeydue:environment.LATER": "x", "honeydue:release": "bbbbbbb"})
    assert settings.written()["honeydue:environment"] == texts | {"LATER": "x"}

    given = {changes.short_name(key): section for key, section in settings.decrypted().items()}
    spelled = stack_file.settings_in(stack_file.load(settings.file))
    errors = {error.place for error in spelling.find_errors(given, spelled)}
    assert len(errors) < len(texts) / 5
    for index, (name, text) in enumerate(texts.items()):
        assert (given["environment"][name] == text) != (("environment", name) in errors)
        word = given["services"]["api"]["command"][index]
        assert (word == text) != (("services", "api", "command", index) in errors)

    # In a service's own texts, `$` may begin a reference.
    own = {name: text for name, text in given["environment"].items() if "$" not in text}
    change = sample.with_service("api", environment=own, command=list(own.values()))
    service = sample.settings(change).services["api"]
    nothing = PodConfiguration(
        variables=None,
        secrets=None,
        texts=None,
        database_ca=None,
        secret_names=[],
        secret_variables=[],
    )
    (container,) = cast("Any", pod_spec(service, "", nothing))["containers"]
    assert container["args"] == list(own.values())
    assert own.items() <= {(item["name"], item.get("value")) for item in container["env"]}


# Files as people save them

FILE = """\
config:
  # Zoë's services 😀
  honeydue:services:
    api: &api
      port: 8000 # of the API
      environment: &shared { MODE: live, PHONE: "+49" }
    worker:
      <<: *api
      port: 6060
  honeydue:release: aaaaaaa
  honeydue:environment:
    OLD: gone
    ZIP: 01234
    NOTE: |
      two
      lines
"""
SAVED: dict[str, Callable[[str], bytes]] = {
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "BOM": lambda text: text.encode("utf-8-sig"),
    "UTF-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "tabs": lambda text: text.replace(" # of", "\t# of").replace(": a", ":\ta").encode(),
    "tabbed comment": lambda text: text.replace("😀\n", "😀\n\t# more\n").encode(),
    "markers": lambda text: f"%YAML 1.1\n---\n{text}...\n".encode(),
    "second document": lambda text: f"{text}---\nconfig: {{}}\n".encode(),
    "no last newline": lambda text: text.rstrip().encode(),
    "redefined anchor": lambda text: text.replace("OLD: ", "OLD: &api ").encode(),
    "short keys": lambda text: text.replace("honeydue:", "").encode(),
    "four spaces": lambda text: re.sub("(?m)^ +", r"\g<0>\g<0>", text).encode(),
    "flow style": lambda text: (
        text.partition("    OLD")[0] + "    {\n      OLD: gone, # soon\n      ZIP: 01234,\n    }\n"
    ).encode(),
}
CHANGE = {
    "honeydue:release": "12e4567",
    "honeydue:images": {"api/12e4567/0": "sha256:0"},
    "honeydue:environment.OLD": None,
    "honeydue:environment.NEW": "a\nb\n",
    "honeydue:services.api.environment.MODE": "test",
    "honeydue:services.worker.environment.PHONE": None,
}


@pytest.mark.parametrize("form", SAVED)
def test_a_file_that_pulumi_reads_is_edited(tmp_path: Path, form: str) -> None:
    settings = Stack("prod", tmp_path).settings
    settings.file.write_bytes(before := SAVED[form](FILE))
    wanted = changes.apply_change(settings.written(), CHANGE)
    settings.write(CHANGE)
    assert settings.written() == wanted
    after = settings.file.read_bytes()
    text = stack_file.decode_text(after)
    assert all(kept in text for kept in ("# Zoë's services 😀", "# of the API", "ZIP: 01234"))
    assert json.detect_encoding(after) == json.detect_encoding(before)
    assert text.count("\r\n") == (text.count("\n") if form in ("CRLF", "UTF-16") else 0)


def test_pulumi_reads_an_edited_file_as_we_do(production: Production) -> None:
    settings, text = production.stack.settings, FILE
    for form in ("tabs", "tabbed comment", "redefined anchor", "second document"):
        text = SAVED[form](text).decode()
    settings.file.write_bytes(SAVED["UTF-16"](text))
    wanted = changes.apply_change(settings.written(), CHANGE)
    settings.write(CHANGE)
    assert settings.decrypted() == wanted


@pytest.mark.parametrize("text", ["", "config:", "config: {}\n", "# empty\nencryptionsalt: x"])
def test_a_file_without_settings_gets_its_first(tmp_path: Path, text: str) -> None:
    settings = Stack("prod", tmp_path).settings
    settings.file.write_text(text)
    settings.set("honeydue:dns.zone", "a.test")
    assert settings.written() == {"honeydue:dns": {"zone": "a.test"}}


def test_a_duplicate_key_is_refused_with_its_line(production: Production) -> None:
    production.stack.settings.file.write_text(f"{FILE}    ZIP: again\n")
    with pytest.raises(OpsError, match=r"the same key on lines \d+ and 17"):
        production.stack.load()


def test_a_linked_file_stays_a_link(prod: FakeProduction) -> None:
    FakeProgram(prod)
    prod.file.symlink_to(target := prod.file.rename(prod.folder / "shared.yaml"))
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert prod.file.is_symlink()
    assert "bbbbbbb" in target.read_text()


@pytest.mark.parametrize("form", ["UTF-16", "tabs"])
def test_a_rollback_writes_a_file_in_any_form(prod: FakeProduction, form: str) -> None:
    FakeProgram(prod).up({"release": "bbbbbbb"})
    typed(prod, "x # of the API")
    prod.file.write_bytes(SAVED[form](prod.file.read_text()))
    assert prod.ops("rollback --yes") == 0
    assert prod.setting("honeydue:release") == "aaaaaaa"


def test_a_read_only_file_stops_a_deploy_but_no_rollback(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb", "secrets.NEW": secure("a-new-secret")})
    prod.file.chmod(0o444)
    real = os.access  # Root may write to any file.
    monkeypatch.setattr(
        os,
        "access",
        lambda file, mode: real(file, mode) and bool(Path(file).stat().st_mode & 0o200),
    )
    prod.refuses("deploy ccccccc --yes", "chmod u+w")
    assert not prod.pulumi.updates

    assert prod.ops("rollback --yes --allow-danger") == 0
    assert program.running() == "aaaaaaa"
    assert "honeydue:release, honeydue:secrets.NEW" in prod.output
    assert "Note: Pulumi.prod.yaml is read-only" in prod.output
    assert "a-new-secret" not in prod.output
    (command,) = re.findall("update the file: ops (.*)", prod.output)
    prod.file.chmod(0o644)
    assert prod.ops(f"{command} --yes") == 0
    assert program.is_in_sync()


# Limits


def aliases(count: int, each: int) -> str:
    lines = [f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * each}]\n" for n in range(count)]
    return "a0: &a0 x\n" + "".join(lines)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (aliases(12, 9), "aliases are expanded"),
        (aliases(600, 1), "50 levels"),
        ("a: " + "[" * 100_000 + "]" * 100_000, "50 levels"),
        ("a: &a [*a]", "is an alias"),
        ("a: " + "x" * 2_000_000, "1,000,000 bytes"),
    ],
    ids=["wide aliases", "deep aliases", "nesting", "a cycle", "size"],
)
def test_an_oversize_file_is_refused_and_blocks_no_rollback(
    prod: FakeProduction, text: str, cause: str
) -> None:
    FakeProgram(prod).up({"release": "bbbbbbb"})
    prod.file.write_text(text)
    prod.refuses("deploy ccccccc --yes", cause)
    assert prod.ops("rollback --yes") == 0
    assert "undo the rollback of honeydue:release" in prod.output


def with_a_file(text: str) -> sample.Change:
    return sample.with_service("api", files={"/etc/a": {"text": text}})


@pytest.mark.parametrize(
    ("change", "setting"),
    [
        (with_a_file("ab" * 67_500), 'honeydue:services.api.files["/etc/a"].text'),
        (with_a_file('<"' * 12_500), 'honeydue:services.api.files["/etc/a"].text'),
        (sample.config("secrets.BIG", "é" * 22_000), "honeydue:secrets.BIG"),
        (
            sample.config("docker:registryAuth.0.password", "p" * 16_000),
            "docker:registryAuth[0].password",
        ),
    ],
)
def test_oversize_settings_are_refused_unless_stored(change: sample.Change, setting: str) -> None:
    assert [problem.setting for problem in sample.problems(change)] == [setting]
    assert sample.settings(change)


def test_settings_below_the_limit_are_accepted() -> None:
    assert not sample.problems(with_a_file("a" * 120_000))


@pytest.mark.parametrize(("hosts", "warns"), [(60, False), (70, True)])
def test_many_dns_records_get_a_warning(prod: FakeProduction, hosts: int, warns: bool) -> None:
    program = FakeProgram(prod)
    program.edit({"services.api.hosts": [f"host{n}" for n in range(hosts)]})
    assert (
        "free zones hold 200"
        in str(list(limits.find_warnings(program.plan_of_the_file().settings)))
    ) == warns
