"""Decides whether each imported service builds its image or uses an existing one."""

from __future__ import annotations

import json
import os
import re
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from honeydue.config.models.base import INHERITED
from honeydue.local.processes import run
from ops.moving.application import OldApplication
from ops.moving.json_cluster import dig
from ops.moving.workloads import Workload, repository_of
from ops.terminal import ask

_DIGEST: Final = r"@(sha256:[0-9a-f]{64})"


@dataclass(frozen=True, kw_only=True)
class ImageSource:
    fields: dict[str, Any]
    """The service's `build`, `image` or `extends` setting."""
    digest: str = ""
    """The digest of the image that the old cluster runs, which saves building it again.

    Empty unless that image is in the repository that the imported service will push to.
    """
    has_no_entrypoint: bool = False
    """True if the Dockerfile has no ENTRYPOINT, so a command replaces the whole command line."""


class ImageSources:
    """Decides for each imported service whether to build its image or use the existing one.

    Prompts for the path of an image's git checkout if it cannot be found.
    """

    def __init__(self, old: OldApplication, folder: Path, checkout: str) -> None:
        """Determine where the image of each importable workload of the old cluster comes from.

        `folder` is the Pulumi project's directory. `checkout` is the configured path of the
        application's git checkout, or "".
        """
        self._old, self._folder = old, folder
        self.checkout, self.release = self._find(checkout), INHERITED
        self.by_service: dict[str, ImageSource] = {}
        """Each service's image source. Omits services with a prebuilt image of unknown digest."""
        builders: dict[str, str] = {}  # image repository → the service that builds it
        prebuilt: set[str] = set()
        owner = repository_of(old.primary.image).rpartition("/")[0]
        for service, workload in old.importable.items():
            repository = repository_of(workload.image)
            is_own = owner and repository.startswith(f"{owner}/") and repository not in prebuilt
            if base := builders.get(repository):
                bare = self.by_service[base].has_no_entrypoint
                self.by_service[service] = ImageSource(
                    fields={"extends": base}, has_no_entrypoint=bare
                )
            elif is_own and (source := self._built(service, workload)):
                builders[repository], self.by_service[service] = service, source
            else:
                prebuilt.add(repository)
                if digest := self.digest_of(workload):
                    image = f"{workload.image.partition('@')[0]}@{digest}"
                    self.by_service[service] = ImageSource(fields={"image": image})

    def digest_of(self, workload: Workload) -> str:
        """Return the digest of a workload's image from its spec, pods or nodes, or else ""."""
        names = [
            w.status.get("imageID", "")
            for w in (workload, *self._old.workloads)
            if w.image == workload.image
        ]
        for node in self._old.cluster.all("Node"):
            for image in node["status"].get("images") or ():
                known = image.get("names") or ()
                if any(f"/{name}".endswith(f"/{workload.image}") for name in known):
                    names += known
        digest = re.search(_DIGEST, " ".join([workload.image, *names]))
        return digest[1] if digest else ""

    def credentials(self) -> tuple[str, str] | None:
        """Return the registry user and token in the main workload's pull secret, or None."""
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
        """Return the path of the git checkout that builds the main workload's image, or "".

        Try the `configured` path first, then the directories next to the Pulumi project.
        """
        siblings = sorted(file.parent for file in self._folder.parent.glob("*/Dockerfile"))
        paths = [configured, *(os.path.relpath(folder, self._folder) for folder in siblings)]
        stage = self._old.stage_of(self._old.primary)
        return next((path for path in paths if stage in self._stages(path)), "")

    def _built(self, service: str, workload: Workload) -> ImageSource | None:
        stage, path = self._old.stage_of(workload) or service, self.checkout
        if not path or stage not in self._stages(path):
            question = (
                f"The path of the Git checkout that {repository_of(workload.image)} is built "
                f"from, such as ../{service}\n"
                "Leave empty to run the existing image without building it."
            )
            if not (path := ask(question, self._is_a_checkout)):
                return None
        digest = self.digest_of(workload) if self._old.stage_of(workload) == service else ""
        tag = re.search(r"[:-]([0-9a-f]{7,40})(@|$)", workload.image)
        head = run("git", "-C", str(self._folder / path), "rev-parse", "--short=7", "HEAD")
        if tag:
            commit = tag[1][:7]
        elif digest:
            commit = INHERITED
        else:
            commit = head.stdout.strip()
        build = {"target": stage} if stage in self._stages(path) else {}
        if workload is self._old.primary:
            self.checkout, self.release = path, commit
        elif path != self.checkout:
            build |= {"path": path, "commit": commit}
        is_bare = not re.search(r"(?im)^\s*ENTRYPOINT\b", self._dockerfile(path))
        return ImageSource(fields={"build": build}, digest=digest, has_no_entrypoint=is_bare)

    def _is_a_checkout(self, answer: str) -> str:
        if not answer:
            return ""
        path = os.path.relpath(self._folder / Path(answer).expanduser(), self._folder)
        if not self._dockerfile(path):
            raise ValueError("is not a git checkout with a Dockerfile")
        return path

    def _stages(self, path: str) -> list[str]:
        return re.findall(r"(?im)^\s*FROM\s.*\sAS\s+(\S+)", self._dockerfile(path))

    def _dockerfile(self, path: str) -> str:
        file = self._folder / path / "Dockerfile"
        return (
            file.read_text() if path and file.is_file() and file.with_name(".git").exists() else ""
        )
