"""Finds deployed images that are missing from the registry."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob

from honeydue.clients.kubernetes.client import path
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.registry import RegistryError
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import UnreachableError
from ops.pulumi.stack import Stack

_IMAGE: Final = re.compile(r'"([\w./:-]+@sha256:[0-9a-f]{64})"')


def missing(stack: Stack, cluster: Cluster) -> list[str]:
    """Return the deployed images that a new node could not pull with the nodes' registry token."""
    if not (credentials := stack.settings.registry()):
        return []
    credentials = replace(credentials, timeout=OPTIONAL_SECONDS)
    workloads = "".join(cluster.request("GET", path(kind)).text for kind in (Deployment, CronJob))
    ours = {
        image for image in _IMAGE.findall(workloads) if image.startswith(f"{credentials.server}/")
    }
    try:
        return [image for image in sorted(ours) if not credentials.has(image)]
    except RegistryError as error:
        raise UnreachableError(
            f"could not check whether {credentials.server} has the deployed images: {error}",
            "running pods are not affected; see docs/book/08-registry-and-images.md",
        ) from None
