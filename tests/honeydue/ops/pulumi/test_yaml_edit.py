"""An edit of the stack file changes only the lines of its own settings."""

from __future__ import annotations

import random
from pathlib import Path
from typing import Any

import pytest
import yaml

from honeydue.config import changes
from honeydue.ops.pulumi.stack import Stack
from tests.support.sampling import SEED

FILE = """\
config:
  # Zoë's services 😀
  honeydue:services:
    api: &api
      port: 8000 # of the API
      hosts: [app, www] # both
      environment: &shared { MODE: live, PHONE: "+49" }
      middlewares:
      # against bots
      - rateLimit: { average: 5 } # a second
      - # text-only
        compress: {}
    worker:
      <<: *api
      # for the metrics
      port: 6060
      environment: *shared
      replicas: 1 # never more
  honeydue:operator:
    apiCidrs:
      - 192.0.2.1/32 # home
      # the office
      - 192.0.2.2/32
  honeydue:redis: {
    memory: 1Gi, # measured
    # for the queue
    standby: true }
  honeydue:dns:
    # zone: old.test
    zone: a.test
  ? honeydue:release
  : aaaaaaa
  honeydue:environment:
    NOTE: |
      two
      lines
    ZIP: 01234 # of the office,
               # and not of the shop
    LAST: no line break"""
LIMIT = {"rateLimit": {"average": 5}}


def after(folder: Path, change: dict[str, Any], text: str = FILE) -> str:
    settings = Stack("prod", folder).settings
    settings.file.write_text(text)
    change = {f"honeydue:{path}": new for path, new in change.items()}
    wanted = changes.apply_change(settings.written(), change)
    settings.write(change)
    assert settings.written() == wanted
    return settings.file.read_text()


@pytest.mark.parametrize(
    ("change", "rewritten"),
    [
        ({"operator.apiCidrs": ["192.0.2.1/32", "192.0.2.2/32", "192.0.2.3/32"]}, []),
        ({"operator.apiCidrs": ["192.0.2.0/32", "192.0.2.1/32", "192.0.2.2/32"]}, []),
        ({"operator.apiCidrs": ["192.0.2.2/32"]}, ["# home"]),
        ({"services.worker.port": None}, ["<<", "6060"]),
        ({"services.worker.hosts": None}, ["<<"]),
        ({"services.api.port": 80, "services.api.hosts": ["app"]}, ["8000", "www"]),
        ({"services.api.middlewares": [LIMIT]}, ["text-only", "compress"]),
        ({"services.api.middlewares": [LIMIT, {"retry": {}}, {"compress": {}}]}, []),
        ({f"services.{name}.environment.MODE": "x" for name in ("api", "worker")}, ["&shared"]),
        ({"services.web": {"files": {"/a": {"text": "# a\nb\n"}}}}, []),
        ({"redis.standby": None}, ["standby"]),
        ({"redis.memory": None}, ["memory"]),
        ({"dns.zone": None}, ["honeydue:dns", "a.test"]),
        ({"release": "bbbbbbb"}, ["aaaaaaa"]),
        ({"environment.ZIP": "a\nb\n"}, ["ZIP", "shop"]),
        ({"environment.ZIP": None}, ["ZIP", "shop"]),
        ({"environment.LAST": None, "environment.NEW": "a\nb"}, ["LAST"]),
    ],
    ids=str,
)
def test_an_edit_keeps_the_other_lines(
    tmp_path: Path, change: dict[str, Any], rewritten: list[str]
) -> None:
    text = after(tmp_path, change)
    kept = [line for line in FILE.split("\n") if not any(map(line.count, rewritten))]
    assert [line for line in text.split("\n") if line in kept] == kept


def test_a_changed_line_keeps_its_comment(tmp_path: Path) -> None:
    text = after(tmp_path, {"services.api.port": 80, "services.api.hosts": ["app"]})
    assert "      port: 80   # of the API\n      hosts: [app] # both\n" in text


def test_a_last_block_gains_no_line_break(tmp_path: Path) -> None:
    assert after(tmp_path, {"release": "a"}, "config:\n  honeydue:a: |\n    b\n    c")


def varied(data: Any, chance: random.Random) -> Any:
    """Return the data with some of its parts replaced, removed or added."""
    values = ["a\nb\n", "#é😀", "007", 7, False, [], {}, ["x", {"y": "a\nb"}], {"z": {"y": [1]}}]
    if chance.random() < 0.06:
        return chance.choice(values)
    if not isinstance(data, dict | list):
        return data
    entries = data.items() if isinstance(data, dict) else enumerate(data)
    kept = [(key, varied(item, chance)) for key, item in entries if chance.random() > 0.15]
    while chance.random() < 0.2:
        kept.insert(chance.randint(0, len(kept)), (f"new{len(kept)}", chance.choice(values)))
    return dict(kept) if isinstance(data, dict) else [item for _, item in kept]


@pytest.mark.sampled
@pytest.mark.parametrize("style", ["typed", "block", "flow"])
def test_any_series_of_edits_gives_the_wanted_settings(tmp_path: Path, style: str) -> None:
    chance = random.Random(SEED)
    first = FILE
    if style != "typed":
        first = yaml.safe_dump(yaml.safe_load(FILE), default_flow_style=style == "flow")
    for _ in range(8):
        text = first
        for _ in range(3):
            config = yaml.safe_load(text)["config"]
            change = {changes.short_name(key): varied(config[key], chance) for key in config}
            text = after(tmp_path, change, text)
