"""Which build arguments reach a stage of a Dockerfile. Docker drops the others without a word.

The rules are those of https://docs.docker.com/build/building/variables/#scoping.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Final

_PREDEFINED: Final = r"(?i:(HTTPS?|FTP|NO|ALL)_PROXY)|BUILDKIT_\w+|SOURCE_DATE_EPOCH"
"""The arguments that need no ARG."""
_WORD: Final = r"""(?:"[^"]*"|'[^']*'|\S)+"""
_VARIABLE: Final = r"\$\{(\w+)([^}]*)\}|\$(\w+)"


@dataclass
class _Stage:
    name: str
    header: str
    """What follows FROM."""
    sources: list[str]
    """The images and stages that it begins with, copies from, or mounts."""
    declared: set[str] = field(default_factory=set)


def dropped(dockerfile: str, target: str | None, arguments: Mapping[str, str]) -> list[str]:
    """The arguments that neither the target sees, nor a stage that it depends on."""
    defaults, stages = _parse(dockerfile)
    values: dict[str, str] = {}
    for name, default in defaults.items():
        values[name] = arguments.get(name, _expanded(default or "*", values))
    needed = [stage for stage in stages if stage.name == target.lower()] if target else stages[-1:]
    if not needed:
        return []  # Docker says that the stage is missing
    seen: set[str] = set()
    for stage in needed:  # it grows meanwhile
        seen |= stage.declared | _variables(stage.header)
        sources = [_expanded(source, values).lower() for source in stage.sources]
        needed.extend(
            other
            for number, other in enumerate(stages[: stages.index(stage)])
            if other not in needed
            and any(fnmatchcase(other.name, source) or source == str(number) for source in sources)
        )
    for name in reversed(defaults):  # ARG IMAGE=node:$VERSION
        if name in seen and name not in arguments:
            seen |= _variables(defaults[name])
    return [name for name in arguments if name not in seen and not re.fullmatch(_PREDEFINED, name)]


def _parse(dockerfile: str) -> tuple[dict[str, str], list[_Stage]]:
    """The arguments before the first FROM with their defaults, and the stages."""
    defaults: dict[str, str] = {}
    stages: list[_Stage] = []
    for instruction, words in _instructions(dockerfile):
        if instruction == "FROM" and (plain := [w for w in words if not w.startswith("--")]):
            name = plain[2].lower() if plain[2:] else str(len(stages))
            stages.append(_Stage(name, " ".join(words), plain[:1]))
        elif instruction == "ARG":
            declared = dict(word.partition("=")[::2] for word in words)
            if stages:
                stages[-1].declared.update(declared)
            else:
                defaults |= declared
        elif stages:
            flags = " ".join(word for word in words if word.startswith(("--from=", "--mount=")))
            stages[-1].sources += re.findall(r"(?i)\bfrom=([^,\s]+)", flags)
    return defaults, stages


def _instructions(dockerfile: str) -> Iterator[tuple[str, list[str]]]:
    """Each instruction in upper case, and its words without quotes."""
    escape = "`" if re.match(r"(?i)(#.*\n)*?#\s*escape\s*=\s*`", dockerfile) else "\\"
    lines, text = iter(dockerfile.split("\n")), ""
    for line in lines:
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        text += line.rstrip().removesuffix(escape)
        if line.rstrip().endswith(escape):
            continue
        instruction, *words = re.findall(_WORD, re.sub(r"(<<-?)\s+", r"\1", text))
        for word in words if instruction.upper() in ("RUN", "COPY", "ADD", "ONBUILD") else ():
            if heredoc := re.fullmatch(r"""\d*<<-?["']?([^<"']+)["']?""", word):
                next((end for end in lines if end.strip("\t\r") == heredoc[1]), None)
        yield instruction.upper(), [re.sub("[\"']", "", word) for word in words]
        text = ""


def _variables(text: str) -> set[str]:
    return {*re.findall(r"\$\{?(\w+)", text)}


def _expanded(text: str, values: Mapping[str, str]) -> str:
    """A value that only Docker knows becomes `*`, so that no right Dockerfile is refused."""
    return re.sub(_VARIABLE, lambda use: "*" if use[2] else values.get(use[1] or use[3], "*"), text)
