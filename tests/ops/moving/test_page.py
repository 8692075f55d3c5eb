"""docs/moving-in.md, whose example the owner copies."""

from __future__ import annotations

import re
from textwrap import dedent

import yaml

from rehearsal.home import REPOSITORY
from tests.support import sample
from tests.support.releases import USERS


def test_the_translated_services_are_valid() -> None:
    page = (REPOSITORY / "docs/moving-in.md").read_text()
    (example,) = re.findall(r"(?s)```yaml\n(.*?)```", page)
    added = yaml.safe_load(dedent(example).replace("sha256:…", sample.DIGEST))
    shipped = sample.CONFIG["services"]
    services = shipped | {name: shipped.get(name, {}) | fields for name, fields in added.items()}
    users = sample.config("secrets.ADMIN_USERS", USERS)
    assert sample.problems(sample.config("services", services), users) == []
