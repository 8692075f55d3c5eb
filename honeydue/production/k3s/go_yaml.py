"""Writes YAML for tools written in Go: Pulumi, K3s and Helm.

Go's YAML library parses strings such as `12345e6` or `0924653` as numbers, and a commit, hash or
token can look like that. PyYAML (YAML 1.1) treats them as strings, so it would not quote them.
"""

import re
from typing import Any, Final

import yaml

_NUMBER: Final = re.compile(
    r"([-+]?([0-9_]+(\.[0-9_]*)?|\.[0-9_]+)([eE][-+]?[0-9_]+)?|0o[0-7_]+)\Z"
)


class Dumper(yaml.SafeDumper):
    """Quotes every string that Go would read as a number."""


Dumper.add_implicit_resolver("tag:yaml.org,2002:float", _NUMBER, list("-+._0123456789"))


def dump(value: Any) -> str:
    """Return `value` as a YAML document, preserving the order of keys."""
    return yaml.dump(value, Dumper=Dumper, sort_keys=False)
