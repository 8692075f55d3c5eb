"""Where the image of each row comes from: a checkout that builds it, or the registry as it is."""

from __future__ import annotations

import json
import os
import re
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from honeydue.clients.processes import run
from honeydue.config.base import INHERITED
from ops.moving.application import OldApplication
from ops.moving.json_cluster import dig
from ops.moving.workloads import Workload, repository_of
from ops.terminal import ask

_DIGEST: Final = r"@(sha256:[0-9a-f]{64})"


@dataclass(frozen=True, kw_only=True)
class ImageSource:
    fields: dict[str, Any]
    """Of its row: `build`, `image` or `extends`."""
    digest: str = ""
    """Of the image that runs, when the registry has it by the name that this row's builds get."""
    has_no_entrypoint: bool = False
    """True when its Dockerfile shows that a command replaces everything that the image runs."""


class ImageSources:
    """Asks for the checkouts that it does not find."""

    def __init__(self, old: OldApplication, folder: Path, checkout: str) -> None:
        """`folder`: of this repository. `checkout`: the application's, if the settings have it."""
        self._old, self._folder = old, folder
        self.checkout, self.release = self._find(checkout), INHERITED
        self.rows: dict[str, ImageSource] = {}
        """A row is missing when nobody knows the digest of its image."""
        builders: dict[str, str] = {}  # repository → its row
        as_they_are: set[str] = set()
        owner = repository_of(old.primary.image).rpartition("/")[0]
        for row, workload in old.rows.items():
            repository = repository_of(workload.image)
            is_own = owner and repository.startswith(f"{owner}/") and repository not in as_they_are
            if base := builders.get(repository):
                bare = self.rows[base].has_no_entrypoint
                self.rows[row] = ImageSource(fields={"extends": base}, has_no_entrypoint=bare)
            elif is_own and (source := self._built(row, workload)):
                builders[repository], self.rows[row] = row, source
            else:
                as_they_are.add(repository)
                if digest := self.digest_of(workload):
                    image = f"{workload.image.partition('@')[0]}@{digest}"
                    self.rows[row] = ImageSource(fields={"image": image})

    def digest_of(self, workload: Workload) -> str:
        """From its pod, another pod with that image, or a node that has pulled it. Else empty."""
        names = [
            w.status.get("imageID", "")
            for w in (workload, *self._old.workloads)
            if w.image == workload.image
        ]
        for node in self._old.cluster.all("Node"):
            for image in node["status"].get("images") or ():
                known = image.get("names") or ()
                names += known if any(f"/{n}".endswith(f"/{workload.image}") for n in known) else ()
        digest = re.search(_DIGEST, " ".join([workload.image, *names]))
        return digest[1] if digest else ""

    def credentials(self) -> tuple[str, str] | None:
        """The user and the token with which the primary's image is pulled."""
        primary, objects = self._old.primary, self._old.objects
        account = objects["ServiceAccount"].get(primary.spec.get("serviceAccountName", "default"))
        for named in primary.spec.get("imagePullSecrets") or dig(account, "imagePullSecrets") or ():
            text = b64decode(
                dig(objects, "Secret", named.get("name"), "data", ".dockerconfigjson") or ""
            )
            for server, entry in json.loads(text or "{}").get("auths", {}).items():
                if primary.image.partition("/")[0] in server:
                    user, _, token = b64decode(entry.get("auth", "")).decode().partition(":")
                    return entry.get("username") or user, entry.get("password") or token
        return None

    def _find(self, configured: str) -> str:
        """The checkout that has a stage for the primary's image. Usually it is beside this one."""
        beside = sorted(file.parent for file in self._folder.parent.glob("*/Dockerfile"))
        paths = [configured, *(os.path.relpath(folder, self._folder) for folder in beside)]
        stage = self._old.stage_of(self._old.primary)
        return next((path for path in paths if stage in self._stages(path)), "")

    def _built(self, row: str, workload: Workload) -> ImageSource | None:
        stage, path = self._old.stage_of(workload) or row, self.checkout
        if not path or stage not in self._stages(path):
            question = (
                f"The checkout that builds {repository_of(workload.image)}, such as ../{row}\n"
                "Without an answer, its row runs that image as it is."
            )
            if not (path := ask(question, self._is_a_checkout)):
                return None
        digest = self.digest_of(workload) if self._old.stage_of(workload) == row else ""
        tag = re.search(r"[:-]([0-9a-f]{7,40})(@|$)", workload.image)
        head = run("git", "-C", str(self._folder / path), "rev-parse", "--short=7", "HEAD")
        commit = tag[1][:7] if tag else INHERITED if digest else head.stdout.strip()
        build = {"target": stage} if stage in self._stages(path) else {}
        if workload is self._old.primary:
            self.checkout, self.release = path, commit
        elif path != self.checkout:
            build |= {"path": path, "commit": commit}
        is_bare = not re.search(r"(?im)^\s*ENTRYPOINT\b", self._dockerfile(path))
        return ImageSource(fields={"build": build}, digest=digest, has_no_entrypoint=is_bare)

    def _is_a_checkout(self, answer: str) -> str:
        path = answer and os.path.relpath(self._folder / Path(answer).expanduser(), self._folder)
        if path and not self._dockerfile(path):
            raise ValueError("is no git checkout with a Dockerfile")
        return path

    def _stages(self, path: str) -> list[str]:
        return re.findall(r"(?im)^\s*FROM\s.*\sAS\s+(\S+)", self._dockerfile(path))

    def _dockerfile(self, path: str) -> str:
        file = self._folder / path / "Dockerfile"
        return (
            file.read_text() if path and file.is_file() and file.with_name(".git").exists() else ""
        )
