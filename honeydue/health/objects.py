"""Reads the fields that all Kubernetes objects share, from their JSON."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

Json = Mapping[str, Any]


def has_condition(item: Json, kind: str) -> bool:
    """Return True if the object has a condition of this type, and its status is `True`."""
    conditions = item.get("status", {}).get("conditions") or ()
    return any(
        (condition["type"], condition["status"]) == (kind, "True") for condition in conditions
    )


def service_of(item: Json) -> str:
    """Return the object's `app.kubernetes.io/name` label, or ""."""
    return str(item["metadata"].get("labels", {}).get("app.kubernetes.io/name", ""))


def created(item: Json) -> datetime:
    return datetime.fromisoformat(item["metadata"]["creationTimestamp"])


def last_edited(item: Json) -> datetime:
    """Return when a Kubernetes object was last modified, ignoring status updates."""
    writers = item["metadata"].get("managedFields") or ()
    times = [
        writer["time"] for writer in writers if writer.get("time") and not writer.get("subresource")
    ]
    return max([created(item), *map(datetime.fromisoformat, times)])
