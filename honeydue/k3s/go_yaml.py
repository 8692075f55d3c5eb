"""Writes YAML for programs in Go: Pulumi, K3s and Helm.

Their YAML library reads texts such as `12345e6` or `0924653` as numbers, and a commit, a hash or a
token may look so. PyYAML (YAML 1.1) does not, and so would write them without quotes.
"""

from __future__ import annotations

import re
from typing import Any, Final

import yaml

_NUMBER: Final = re.compile(
    r"([-+]?([0-9_]+(\.[0-9_]*)?|\.[0-9_]+)([eE][-+]?[0-9_]+)?|0o[0-7_]+)\Z"
)


class Dumper(yaml.SafeDumper):
    """Quotes every text that Go would read as a number."""


Dumper.add_implicit_resolver("tag:yaml.org,2002:float", _NUMBER, list("-+._0123456789"))


def dump(value: Any) -> str:
    """`value` as a YAML document, with its keys in their order."""
    return yaml.dump(value, Dumper=Dumper, sort_keys=False)
