"""Reads YAML as Pulumi does, and keeps the spelling and the position of every value.

Pulumi's parser is a port of libyaml, so this uses libyaml's. PyYAML's loaders differ from Pulumi:
they convert `no` and `12:30`, and reject a second document, an unknown tag and a redefined anchor.
"""

from __future__ import annotations

import math
import re
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final

import yaml
from yaml.scanner import ScannerError

MAX_SIZE: Final = 1_000_000
MAX_DEPTH: Final = 50
NUMBER: Final = r"[-+]?(0[xX][\da-fA-F_]+|0[oObB][0-7_]+|\.?\d[\d_.]*([eE][-+]?[\d_]+)?)"


class LimitError(yaml.YAMLError):
    """The document is too large or too deep."""


class DuplicateKeyError(yaml.YAMLError):
    """A mapping has a key twice. The message omits the key, which may be a pasted secret."""


class Plain(str):
    """A value without quotes, as it was typed, even if YAML takes it for a comment or a tag."""

    __slots__ = ()


class CutOff(Plain):
    """A value that a comment without a space follows, as in `12 Main St #400`."""

    __slots__ = ()


@dataclass
class YamlNode:
    """The value at `text[start:end]`. `data` has only dicts, lists, `Plain` and quoted texts."""

    start: int
    end: int
    data: Any = None
    children: list[YamlNode] = field(default_factory=list)
    """A mapping's keys and values alternate. An alias has no children."""
    is_flow: bool = False
    alias_of: YamlNode | None = None
    depth: int = 0
    size: int = 1


def parse(text: str) -> YamlNode:
    """Return the first document. Raises YAMLError."""
    try:
        return _Reader(text).document()
    except ScannerError:  # Only Pulumi accepts a comment that is indented with tabs.
        spaced = re.sub(r"(?m)^[ \t]+(?=#|$)", lambda indent: " " * len(indent[0]), text)
        return _Reader(spaced).document()


class _Reader:
    """Checks the limits while it reads, because a few aliases can expand to gigabytes."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._events = yaml.parse(text, yaml.CSafeLoader)
        self._anchors: dict[str, YamlNode] = {}

    def document(self) -> YamlNode:
        first = next((event for event in self._events if isinstance(event, yaml.NodeEvent)), None)
        root = self._read_node(first, 0) if first else YamlNode(0, 0)
        list(islice(self._events, 2))  # Only the end, or another document, may follow.
        return root

    def _read_node(self, event: Any, level: int) -> YamlNode:
        start, end = event.start_mark.index, event.end_mark.index
        if isinstance(event, yaml.AliasEvent):
            if not (target := self._anchors.get(str(event.anchor))):
                raise _build_error(
                    "a value that begins with * is an alias, so put it in quotes", event
                )
            return replace(target, start=start, end=end, children=[], alias_of=target)
        node = YamlNode(start, end)
        if isinstance(event, yaml.ScalarEvent):
            node.data, node.size = self._read_scalar(event, end), len(event.value) + 1
        else:
            self._read_children(node, event, level)
        if event.anchor:
            self._anchors[event.anchor] = node
        return node

    def _read_scalar(self, event: yaml.ScalarEvent, end: int) -> str:
        if event.tag and event.tag.startswith("!"):
            return Plain(f"{event.tag} {event.value}")
        if event.style or event.tag == "tag:yaml.org,2002:str":
            return str(event.value)
        comment = re.compile(r"[ \t]+(#\S+)").match(self._text, end)
        if not comment:
            return Plain(event.value)
        return CutOff(event.value) if event.value else Plain(comment[1])

    def _read_children(self, node: YamlNode, opening: Any, level: int) -> None:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            if (
                level >= MAX_DEPTH
                or (child := self._read_node(event, level + 1)).depth >= MAX_DEPTH
            ):
                raise LimitError(f"is nested more than {MAX_DEPTH} levels deep")
            node.children.append(child)
            node.depth = max(node.depth, child.depth + 1)
            node.size += child.size
            if node.size > MAX_SIZE:
                raise LimitError(f"has over {MAX_SIZE:,} characters once its aliases are expanded")
        node.is_flow = bool(opening.flow_style)
        assert event.end_mark
        node.end = event.end_mark.index if node.is_flow else node.children[-1].end
        items = [child.data for child in node.children]
        if isinstance(opening, yaml.SequenceStartEvent):
            node.data = items
        else:
            node.data = _build_mapping(items, opening)
            self._refuse_a_duplicate(node.children[::2])

    def _refuse_a_duplicate(self, keys: list[YamlNode]) -> None:
        first: dict[str, YamlNode] = {}
        for key in keys:
            earlier = first.setdefault(key.data, key)
            if earlier is not key:
                lines = [self._text.count("\n", 0, node.start) + 1 for node in (earlier, key)]
                raise DuplicateKeyError(f"has the same key on lines {lines[0]} and {lines[1]}")


def _build_mapping(items: list[Any], opening: Any) -> dict[str, Any]:
    """Return the mapping of alternating keys and values, with any `<<` merged in."""
    if not all(isinstance(key, str) for key in items[::2]):
        raise _build_error("a value that begins with {{ needs quotes", opening)
    entries = dict(zip(items[::2], items[1::2], strict=True))
    sources = entries.pop("<<", [])
    merged: dict[str, Any] = {}
    if not isinstance(sources, list):
        sources = [sources]
    for source in reversed(sources):  # In YAML, the earlier of two merged mappings wins.
        if not isinstance(source, dict):
            raise _build_error("<< must be followed by a mapping", opening)
        merged |= source
    return merged | entries


def _build_error(problem: str, event: Any) -> yaml.YAMLError:
    return yaml.MarkedYAMLError(problem=problem, problem_mark=event.start_mark)


def resolve_scalars(data: Any) -> Any:
    """Return a node's data with the numbers, booleans and nulls that Pulumi reads in it."""
    if isinstance(data, dict):
        return {str(key): resolve_scalars(item) for key, item in data.items()}
    if isinstance(data, list):
        return [resolve_scalars(item) for item in data]
    if not isinstance(data, Plain):
        return data
    if data in ("", "~", "null", "Null", "NULL") or data.startswith("#"):
        return None
    if data in ("true", "True", "TRUE", "false", "False", "FALSE"):
        return data.lower() == "true"
    if re.fullmatch(NUMBER, data, re.ASCII):
        digits = data.replace("_", "")
        is_octal = re.fullmatch(r"[-+]?0\d+", digits)
        base = 8 if is_octal else 0  # With 0, Python takes the base from a prefix such as 0x.
        with suppress(ValueError):
            return int(digits, base)
        with suppress(ValueError):
            if math.isfinite(float(digits)):
                return float(digits)
    return str(data)
