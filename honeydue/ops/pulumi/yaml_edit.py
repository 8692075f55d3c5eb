"""Edits a YAML text. Whatever does not change keeps its comments and its spelling."""

import json
import re
from contextlib import suppress
from difflib import SequenceMatcher
from typing import Any, Final

import yaml

from honeydue.config.loading.yaml_tree import Plain, YamlNode, parse, resolve_scalars

_BETWEEN_ENTRIES: Final = re.compile(r"(\s|#.*|[&!]\S*)*")  # An anchor may precede the first.
_COMMENT: Final = re.compile(r"(?:[ \t]+[&|>]\S*)*[ \t]+(#.*)")


def edited(text: str, wanted: dict[str, Any]) -> str | None:
    """Return the text with the wanted document, or None if the result does not read back as it."""
    text = text.removesuffix("\n") + "\n"
    if not (root := parse(text)).children:
        first = next(iter(wanted), "config")
        return edited(f"{text[: root.start]}{first}:\n{text[root.end :]}", wanted)
    editor = _Editor(text)
    editor.change(root, wanted)
    result, done = "", 0
    for start, end, replacement in sorted(editor.splices, key=lambda splice: splice[:2]):
        result += text[done:start] + replacement
        done = max(done, end)
    result += text[done:]
    with suppress(yaml.YAMLError):
        if _normalize_data(parse(result).data) == _normalize_data(wanted):
            return result
    return None


class _Editor:
    """Compares each node with its wanted data, in the order of the text."""

    def __init__(self, text: str) -> None:
        self.splices: list[tuple[int, int, str]] = []
        """Each replaces `text[start:end]`."""
        self._text = text
        self._kept: dict[int, Any] = {}
        """The new data of the nodes that keep their anchors, by their `id`."""

    def change(self, node: YamlNode, wanted: Any, key: YamlNode | None = None) -> None:
        """Collect the edits that give a node the `wanted` value.

        `key` is the node's key, if it is a value in a block mapping.
        """
        has_parts = node.children and wanted and type(node.data) is type(wanted)
        now = self._kept.get(id(node.alias_of)) if node.alias_of else node.data
        if has_parts and isinstance(wanted, list):
            self._change_list(node, wanted)
        elif has_parts and wanted.keys() & node.data.keys():
            self._change_mapping(node, wanted)
        elif now is None or _normalize_data(now) != _normalize_data(wanted):
            self._replace(node, wanted, key)  # It loses its anchor, so its aliases get a copy.
            return
        self._kept[id(node)] = wanted

    def _change_mapping(self, mapping: YamlNode, wanted: dict[str, Any]) -> None:
        """Collect the edits that change, remove and add entries until the mapping is `wanted`."""
        present: dict[str, Any] = {}
        for index in range(0, len(mapping.children), 2):
            key, value = mapping.children[index : index + 2]
            if key.data == "<<":
                present = self._change_merge(value, wanted) | present
            elif key.data in wanted:
                present[key.data] = wanted[key.data]
                self.change(value, wanted[key.data], None if mapping.is_flow else key)
            else:
                self._remove(mapping, index, value)
                continue
            last = value
        for name, data in wanted.items():
            if name not in present or _normalize_data(present[name]) != _normalize_data(data):
                self._add(mapping, last, name, data)

    def _change_merge(self, value: YamlNode, wanted: dict[str, Any]) -> dict[str, Any]:
        """Keep each source of a `<<`, unless it has an unwanted key. Return what they provide."""
        merged: dict[str, Any] = {}
        sources = value.children if isinstance(value.data, list) else [value]
        for source in sources:
            now = self._kept.get(id(source.alias_of), source.data)
            provided = {name: data for name, data in now.items() if name in wanted}
            self.change(source, provided)
            merged = provided | merged
        return merged

    def _change_list(self, node: YamlNode, wanted: list[Any]) -> None:
        """Collect the edits that change, remove and add items until the list is `wanted`."""
        before, after = (list(map(_normalize_data, items)) for items in (node.data, wanted))
        last: YamlNode | None = None
        for _, start, end, low, high in SequenceMatcher(None, before, after).get_opcodes():
            new = wanted[low:high]
            for index in range(start, end):
                if new:
                    self.change(last := node.children[index], new.pop(0))
                else:
                    self._remove(node, index, node.children[index])
            for data in new:
                self._add(node, last, None, data)

    def _add(
        self, parent: YamlNode, previous: YamlNode | None, name: str | None, data: Any
    ) -> None:
        """Add a mapping's entry, or without a name a list's item."""
        at = self._find_entry_start(parent, 0)
        if parent.is_flow:
            entry = _format_flow(data) if name is None else _format_pair(name, data)
            separator = ", "
            at = previous.end if previous else at
        else:
            indent = self._column(at)
            if name is None:
                entry = f"- {_format_flow(data)}"
            else:
                entry = f"{_format_key(name)}:{_format_block(data, indent)}"
            separator = "\n" + " " * indent
            at = self._comments_below(previous, indent)[0] if previous else at
        self.splices.append((at, at, separator + entry if previous else entry + separator))

    def _remove(self, parent: YamlNode, index: int, value: YamlNode) -> None:
        """Remove the entry that begins with the child at `index`, and ends with `value`."""
        start, end, comments = self._find_entry_start(parent, index), value.end, ""
        before = self._text[:start].rstrip(" ")
        if not parent.is_flow:
            end, comments = self._comments_below(value, self._column(start))
            start = len(before.removesuffix("\n"))
        elif comma := re.match(r"\s*, *", self._text[end:]):
            end += comma.end()
        else:
            start = len(before.removesuffix(","))
        self.splices.append((start, end, comments))

    def _replace(self, old: YamlNode, new: Any, key: YamlNode | None) -> None:
        """Collect the edit that rewrites a whole value. Under a `key`, its comments are kept."""
        text, end = self._text, self._end_of_line(old)
        if not key:
            space = " " if old.start == old.end else ""
            self.splices.append((old.start, min(old.end, end), space + _format_flow(new)))
            return
        start, indent = text.index(":", key.end) + 1, self._column(key.start)
        head, newline, rest = _format_block(new, indent).partition("\n")
        # The comment of the key's line follows the value, or the header of a value below it.
        is_below = "\n" in text[start : old.end]
        if comment := _COMMENT.match(text, start if is_below else old.end):
            head = f"{head.ljust(comment.start(1) - start - 1)} {comment[1]}"
        if old.children and not isinstance(new, str):
            head += "".join(re.findall(r"\n[ \t]*#.*", text[start:end]))
        if newline:
            end, comments = self._comments_below(old, indent)
            rest += comments
        self.splices.append((start, end, head + newline + rest))

    def _find_entry_start(self, parent: YamlNode, index: int) -> int:
        """Return where the entry of this child begins, which may be at a `-` or a `?`."""
        start = parent.children[index].start
        after = parent.children[index - 1].end if index else parent.start
        gap = _BETWEEN_ENTRIES.match(self._text, after, start)
        return gap.end() if gap and not parent.is_flow else start

    def _comments_below(self, value: YamlNode, indent: int) -> tuple[int, str]:
        """Return where the deeper comments below a value end, and their text at this indent.

        A `|` block above them would absorb them.
        """
        end = self._end_of_line(value)
        comments = re.match(rf"(\s*\n( {{{indent + 1}}}| *\t)[ \t]*#.*)*", self._text[end:])
        assert comments
        return end + comments.end(), re.sub(r"\n[ \t]+", "\n" + " " * indent, comments[0])

    def _column(self, index: int) -> int:
        return index - self._text.rfind("\n", 0, index) - 1

    def _end_of_line(self, value: YamlNode) -> int:
        return self._text.index("\n", value.end - 1)  # A `|` block ends after its line break.


def _normalize_data(data: Any) -> str:
    """Return the data as canonical JSON text, for comparisons."""
    return json.dumps(resolve_scalars(data), sort_keys=True)  # To Python, 1 would equal True.


def _format_block(data: Any, indent: int) -> str:
    """Write what follows a key's colon. A short nested value gets one line."""
    below, line = "\n" + " " * (indent + 2), _format_flow(data)
    if not data or (indent > 4 and len(line) < 70 and "\\n" not in line):
        return f" {line}"
    if isinstance(data, dict):
        return "".join(
            f"{below}{_format_key(key)}:{_format_block(data[key], indent + 2)}" for key in data
        )
    if isinstance(data, list):
        return "".join(f"{below}- {_format_flow(item)}" for item in data)
    if isinstance(data, str) and re.fullmatch(r"[!-~][ -~]*\n[ -~\n]*[!-~]\n?", data):
        return below.join([" |" if data.endswith("\n") else " |-", *data.splitlines()])
    return f" {line}"


def _format_flow(data: Any) -> str:
    """Write a value on one line. New texts get quotes, since 12e45 may be a commit."""
    if isinstance(data, dict):
        return "{" + ", ".join(_format_pair(key, item) for key, item in data.items()) + "}"
    if isinstance(data, list):
        return "[" + ", ".join(map(_format_flow, data)) + "]"
    if isinstance(data, Plain) and re.fullmatch(r"[\w.+-]*[\w.]([\w.+: -]*\w)?", data):
        return data
    if isinstance(text := resolve_scalars(data), str):
        return yaml.safe_dump(text, default_style='"', allow_unicode=True, width=10**9).strip()
    return json.dumps(text)


def _format_pair(key: str, data: Any) -> str:
    return f"{_format_key(key)}: {_format_flow(data)}"


def _format_key(key: str) -> str:
    is_safe = re.fullmatch(r"[A-Za-z_/]([\w./:-]*\w)?", key) and resolve_scalars(Plain(key)) == key
    return key if is_safe else _format_flow(str(key))
