"""Classifies the old pods' configuration as plain or secret. Ambiguous values become secrets."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from honeydue.config.models import validators
from honeydue.config.models.services import REDIS
from ops.moving import calls
from ops.moving.application import REDIS_PASSWORD, REDIS_URL, OldApplication
from ops.moving.workloads import Value, Workload, expand
from ops.setup.plaintext import KNOWN_AS_PLAIN, is_harmless, is_plain, is_public

OF_THE_NEW_REDIS: Final = {REDIS_PASSWORD: "REDIS_PASSWORD", REDIS_URL: "REDIS_URL"}
"""Maps the placeholders for the new Redis's password and URL to the names of their secrets.

The Pulumi program generates these two secrets, so their values are not imported.
"""


def _is_plain(name: str, value: Value, workload: Workload) -> bool:
    """Return whether the variable is safe to commit in plaintext."""
    if value.is_secret:
        return is_public(name)
    return is_plain(name, value.text) or value.text.startswith(tuple(workload.mounts))


def holds_a_secret(kind: str, options: Mapping[str, Any]) -> bool:
    """Return whether a Traefik middleware's options may contain a secret.

    Importing such a middleware would write the secret to the stack file in plaintext.
    """
    headers = options.get("customRequestHeaders") or {}
    texts = [f"{name}: {value}" for name, value in headers.items() if value]
    texts += [json.dumps(options[name]) for name in options if kind == "plugin" or name == "redis"]
    return not all(map(is_harmless, texts)) or "@" in options.get("address", "")


def can_be_a_setting(text: str) -> bool:
    try:
        return bool(validators.filled_in(text))
    except ValueError:
        return False


class SecretNames:
    """Collects the entries of honeydue:secrets, and gives each a unique name."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}

    def add(self, name: str, text: str, service: str = "", *, is_shared: bool = True) -> str:
        """Store the secret value `text` under a unique name based on `name`, and return that name.

        If `is_shared` is False, the name gets `service` as a prefix: TOKEN becomes WORKER_TOKEN.
        Some services receive every secret as an environment variable, and the prefix keeps them
        from using a TOKEN that was not meant for them.
        """
        if text in OF_THE_NEW_REDIS:
            return OF_THE_NEW_REDIS[text]
        name = _as_a_name(name)
        own = (
            name
            if name.startswith(_as_a_name(service.upper()))
            else _as_a_name(f"{service.upper()}_{name}")
        )
        names = [own, f"{own}_{len(self.values)}"]
        if is_shared or self.values.get(name) == text:
            names.insert(0, name)
        name = next(name for name in names if self.values.get(name, text) == text)
        self.values[name] = text
        return name


def _as_a_name(text: str) -> str:
    return re.sub(r"^(?=\d)|\W", "_", text, flags=re.ASCII)


class ServiceValues:
    """The variables, files and arguments of one imported service."""

    def __init__(self, old: OldApplication, service: str, secrets: SecretNames) -> None:
        self._old, self._service, self._workload, self._secrets = (
            old,
            service,
            old.importable[service],
            secrets,
        )
        workload = self._workload
        given = [*workload.variables.values(), *workload.files.values()]
        of_the_primary = [*old.primary.variables.values(), *old.primary.files.values()]
        wanted = {value.text for value in of_the_primary if value.is_secret}
        shared = wanted & {value.text for value in given}
        self.has_all = workload is old.primary or 2 * len(shared) > len(wanted)
        """Whether the service will receive every secret of the stack (`secrets: all`).

        True if, in the old cluster, it had more than half of the main workload's secrets.
        """
        self.names: set[str] = set()
        """The names of the service's secrets."""
        self.plain: dict[str, str] = {}
        self.references: dict[str, str] = {}
        """Variables whose values reference a secret as `$(NAME)`."""
        self.files: dict[str, dict[str, str]] = {}
        self._may_call_redis = REDIS not in calls.forbidden(old, workload)
        self._read_variables()
        self._read_files()
        self.entrypoint = list(self._words("command"))
        self.arguments = list(self._words("args"))

    @property
    def variables(self) -> dict[str, str]:
        """Return all variables in the format of a service's `environment` setting."""
        escaped = {name: re.sub(r"\$(?=[$(])", "$$", text) for name, text in self.plain.items()}
        return dict(sorted((escaped | self.references).items()))

    def environment(self, shared: Mapping[str, str]) -> dict[str, str]:
        """Return the old container's environment variables, for its service's `environment`.

        Omit duplicates of the service's secrets and of the stack-wide variables in `shared`.
        """
        in_files = {file.get("secret") for file in self.files.values()}
        has_a_folder = any("secrets" in file for file in self.files.values())
        given = {n: f"$({n})" for n in self.references if not has_a_folder and n not in in_files}
        given |= shared
        return {name: text for name, text in self.variables.items() if given.get(name) != text}

    def _store_secret(self, name: str, text: str) -> str:
        name = self._secrets.add(name, text, self._service, is_shared=self.has_all)
        if text not in OF_THE_NEW_REDIS:
            self.names.add(name)
        return name

    def _is_wanted(self, text: str) -> bool:
        return can_be_a_setting(text) and (self._may_call_redis or REDIS_PASSWORD not in text)

    def _read_variables(self) -> None:
        for name, value in self._workload.variables.items():
            text = self._old.translated(value.text, name)
            if not self._is_wanted(text) or not re.fullmatch(r"[A-Za-z_][\w.-]*", name):
                continue
            if REDIS_PASSWORD in text and text not in OF_THE_NEW_REDIS:
                self.references[name] = text
            elif text not in OF_THE_NEW_REDIS and _is_plain(
                name, value._replace(text=text), self._workload
            ):
                self.plain[name] = text
            else:
                self.references[name] = f"$({self._store_secret(name, text)})"

    def _read_files(self) -> None:
        for path, value in sorted(self._workload.files.items()):
            text = self._old.translated(value.text, value.key)
            if text not in OF_THE_NEW_REDIS:  # `$(REDIS_PASSWORD)` is not expanded in files.
                text = self._old.translated(value.text)
            if not self._is_wanted(text):
                continue
            if value.is_secret or not is_harmless(text) or text in OF_THE_NEW_REDIS:
                is_a_name = re.fullmatch(validators.VARIABLE, value.key)
                name = value.key if is_a_name else posixpath.splitext(value.key)[0].upper()
                self.files[path] = {"secret": self._store_secret(name, text)}
                if name in KNOWN_AS_PLAIN:  # The Pulumi program needs these values too.
                    self.plain.setdefault(name, text.strip())
            else:
                self.files[path] = {"text": text}
        for folder in self._workload.mounts:
            inside = {p: f for p, f in self.files.items() if p.startswith(f"{folder}/")}
            by_name = all(
                f.get("secret") == posixpath.relpath(p, folder) for p, f in inside.items()
            )
            if by_name and len(inside) > 1:
                self.files = {path: self.files[path] for path in self.files if path not in inside}
                self.files[folder] = {"secrets": "all"}

    def _words(self, field: str) -> Iterator[Any]:
        words = self._workload.container.get(field) or []
        for before, word in zip(["", *words], words, strict=False):
            text = self._old.translated(word)
            start = "".join(re.findall(r"^--?[\w.-]+=", text))
            follows_a_flag = re.fullmatch(r"--?[\w.-]+", before) and not word.startswith("-")
            flag = start or (f"{before} " if follows_a_flag else "")
            rest = text.removeprefix(start)
            if not is_harmless(flag + rest):  # Kubernetes does not expand `$(NAME)` in a Secret.
                values = {
                    n: self._old.translated(v.text) for n, v in self._workload.variables.items()
                }
                name = self._store_secret(
                    f"{self._service}_{flag.strip('-= ') or field}".upper(), expand(rest, values)
                )
                self.references[name], text = f"$({name})", f"{start}$({name})"
            yield text
