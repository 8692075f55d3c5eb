"""Finds images that the registry lacks, and old images that nobody needs."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

from honeydue.clients.cluster import Cluster
from honeydue.clients.registry import Credentials, RegistryError
from honeydue.config.services import built
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import NoAnswerError, OpsError
from ops.pulumi.changes import RELEASE, Config, table_of
from ops.pulumi.history import PastRelease, updates
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack

KEPT: Final = 30  # good releases
RECENT: Final = timedelta(days=7)  # every release of this time stays, too
_IMAGE: Final = re.compile(r'"([\w./:-]+@sha256:[0-9a-f]{64})"')


def missing(stack: Stack, cluster: Cluster) -> list[str]:
    """Images of the running release that a new node could not pull. Asks with the nodes' token."""
    if not (credentials := PartialSettings(stack).registry()):
        return []
    credentials = replace(credentials, timeout=OPTIONAL_SECONDS)
    workloads = json.dumps(cluster.get("Deployment", "CronJob"))
    ours = {
        image for image in _IMAGE.findall(workloads) if image.startswith(f"{credentials.server}/")
    }
    try:
        return [image for image in sorted(ours) if not credentials.has(image)]
    except RegistryError as error:
        raise NoAnswerError(
            f"{credentials.server} does not say whether it has the images that run: {error}",
            "what runs keeps running; docs/book/08-registry-and-images.md",
        ) from None


def prune(stack: Stack, cluster: Cluster) -> None:
    """After a good deploy: deletes old images that the cluster does not use. Gitea frees the space
    within a day."""
    settings, rows = PartialSettings(stack), built(table_of(stack.config()))
    credentials = settings.registry(write=True)
    if not rows or not credentials or settings.move:  # The old cluster's images are there, too.
        return
    names = {row.name: f"{settings.registry_namespace}/{stack.cluster}-{row.name}" for row in rows}
    try:
        tags = {row: _releases(credentials, name) for row, name in names.items()}
        if max(map(len, tags.values())) < KEPT + 10:  # a bucket's history is slow to read
            return
        history = [(update, _commits(update.config, names)) for update in updates(stack, 200)]
        objects = json.dumps(cluster.get("Pod", "Deployment", "ReplicaSet", "CronJob", "Job"))
        in_use = {image.partition("/")[2] for image in _IMAGE.findall(objects)}
        for row, name in names.items():
            own = [(update, commits[row]) for update, commits in history if row in commits]
            for tag in _unneeded(tags[row], own):
                manifest = f"/v2/{name}/manifests/{tag}"
                digest = credentials.ask("HEAD", manifest).headers.get("Docker-Content-Digest")
                if digest and f"{name}@{digest}" not in in_use:
                    credentials.ask("DELETE", manifest)
    except RegistryError as error:
        raise OpsError(
            f"old images stay in {credentials.server}: {error}", "the next deploy tries it again"
        ) from None


def _unneeded(tags: set[str], history: Sequence[tuple[PastRelease, str]]) -> set[str]:
    """`history`: the newest first, each with its commit. Failed releases do not count, or a bad day
    would take the image to which a rollback goes."""
    good = [*dict.fromkeys(commit for update, commit in history if update.result == "succeeded")]
    recent = [commit for update, commit in history if datetime.now(UTC) - update.at < RECENT]
    # With a shorter history, nobody knows what the others are.
    return tags.difference(good[:KEPT], recent) if len(good) >= KEPT else set()


def _commits(config: Config, today: Iterable[str]) -> dict[str, str]:
    """Row → its commit in these settings. Those of version 1.0 have no table: `today`'s rows."""
    release = str(config.get(RELEASE))
    rows = built(table_of(config))
    commits = {row.name: row.build.commit or release for row in rows if row.build}
    return commits or dict.fromkeys(today, release)


def _releases(credentials: Credentials, name: str) -> set[str]:
    """Tags that somebody made by hand are not among them, and stay."""
    answer = credentials.ask("GET", f"/v2/{name}/tags/list")
    tags = answer.json()["tags"] if answer.is_success else []
    return {tag for tag in tags if re.fullmatch("[0-9a-f]{7,40}", tag)}
