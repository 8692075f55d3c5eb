"""Deletes what earlier releases have left in the cluster and in the registry."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Set
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

from lightkube.resources.apps_v1 import ReplicaSet
from lightkube.resources.batch_v1 import CronJob, Job
from lightkube.resources.core_v1 import ConfigMap, Pod, Secret

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import name_in, path
from honeydue.clients.objects import created, name_of
from honeydue.clients.registry import (
    Credentials,
    CredentialsError,
    RegistryError,
    UnsupportedError,
    read_only_credentials,
)
from honeydue.clients.state import Entry
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.history import KEPT, History

_HASHED: Final = re.compile(
    r"honeydue-(config|files|secrets|redis-config)(-[a-z0-9-]+)?-[0-9a-f]{10}"
)
_DIGEST: Final = "Docker-Content-Digest"


def replaced_ingresses(
    state: Iterable[Entry], declared: Collection[tuple[str, str]], settings: Settings
) -> list[str]:
    """Return the old Ingresses that take requests from the declared ones.

    Those of a host that goes, or of another `ssl`, are needed until Cloudflare has changed.
    """
    ingresses = [entry["outputs"] for entry in state if entry["type"].endswith(":Ingress")]
    return [
        name_in(ingress)
        for ingress in ingresses
        if ("Ingress", name_in(ingress)) not in declared
        and ("tls" in ingress["spec"]) == (settings.dns.ssl != "flexible")
        and all(rule.get("host") in settings.hosts for rule in ingress["spec"].get("rules", ()))
    ]


def prune_cluster(cluster: Cluster, declared: Collection[tuple[str, str]]) -> None:
    """Delete old ConfigMaps and Secrets.

    `declared`: kinds and names. What an old ReplicaSet names stays, for `kubectl rollout undo`.
    """
    in_use = _in_use(cluster)
    items: list[ConfigMap | Secret] = [*cluster.all(ConfigMap), *cluster.all(Secret)]
    for item in items:
        name = name_of(item)
        is_new = datetime.now(UTC) - created(item) < timedelta(hours=1)
        is_needed = is_new or name in in_use or (type(item).__name__, name) in declared
        if _HASHED.fullmatch(name) and not is_needed:
            cluster.delete(type(item), name)


def _in_use(cluster: Cluster) -> str:
    """Return the text of all objects that may name an image, a ConfigMap or a Secret."""
    return "".join(
        cluster.request("GET", path(kind)).text for kind in (ReplicaSet, CronJob, Job, Pod)
    )


def prune_images(cluster: Cluster, settings: Settings, history: History) -> None:
    """Delete the images that neither a kept release nor the cluster uses. Raises OpsError."""
    reader = read_only_credentials(settings)
    # With fewer releases, or during a move, nobody knows whose the other images are.
    if not reader or not settings.registry or settings.move or not history.is_full:
        return
    registry = replace(reader, token=settings.registry.token.get_secret_value())
    releases = history.releases.values()
    commits = {commit for release in releases for commit in release.commits.values()}
    needed = _in_use(cluster) + json.dumps([release.images for release in releases])
    try:
        for row in settings.builds:
            name = f"{settings.image_prefix.partition('/')[2]}-{row}"
            prune_repository(registry, name, commits, needed)
    except (UnsupportedError, CredentialsError) as error:
        what = f"{registry.server} does not let this token delete images ({error})"
        raise OpsError(f"{what}. Delete old ones there, and keep the newest {KEPT}") from None
    except RegistryError as error:
        raise OpsError(f"old images stay in {registry.server}: {error}") from None


def prune_repository(registry: Credentials, name: str, commits: Set[str], needed: str) -> None:
    """Delete the images of other commits, unless `needed` has their digest. Raises RegistryError.

    An image that somebody has tagged by hand stays.
    """
    answer = registry.request("GET", f"/v2/{name}/tags/list")
    tags = {*(answer.json()["tags"] or ())} if answer.is_success else set()
    digests = {
        tag: registry.request("HEAD", f"/v2/{name}/manifests/{tag}").headers.get(_DIGEST, "")
        for tag in tags - commits
    }
    by_hand = {digests[tag] for tag in digests if not re.fullmatch("[0-9a-f]{7,40}", tag)}
    for digest in {*digests.values()} - by_hand:
        if digest not in needed:
            registry.request("DELETE", f"/v2/{name}/manifests/{digest}")
