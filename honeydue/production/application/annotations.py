"""The annotations by which a deploy recognizes a workload, and what it has declared for it."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

import pulumi

from honeydue.clients.kubernetes.client import name_in
from honeydue.clients.pulumi.state import State, Type
from honeydue.config.hashing import content_hash
from honeydue.health.pods import DECLARED

SPEC_HASH: Final = "honeydue.com/spec-hash"
"""The annotation that holds the hash of a workload's declared spec."""
CHANGED_BY: Final = "honeydue.com/revision"
"""The annotation with the number of the revision that last changed a workload."""
CHANGE_CAUSE: Final = "kubernetes.io/change-cause"
"""The annotation that `kubectl rollout history` lists beside each of Kubernetes' own revisions."""
SKIP_AWAIT: Final = {"pulumi.com/skipAwait": "true"}

After = Sequence[pulumi.Input[pulumi.Resource]]
"""The value of a `depends_on`."""


def workload_annotations(spec: Mapping[str, Any], **declared: int) -> dict[str, pulumi.Input[str]]:
    """Return a workload's annotations: `SPEC_HASH`, `DECLARED` and `pulumi.com/skipAwait`."""
    resolved: pulumi.Output[Any] = pulumi.Output.from_input(spec)
    digest = resolved.apply(lambda known: content_hash({"pod": json.dumps(known, sort_keys=True)}))
    return {**SKIP_AWAIT, SPEC_HASH: digest, DECLARED: json.dumps(declared)}


def revision_annotation(
    previous: State, name: str, spec_hash: pulumi.Input[str], revision: int | None
) -> Mapping[str, pulumi.Input[str]]:
    """Return a workload's `CHANGED_BY`, which becomes `revision` only if its spec hash changes.

    `revision` is None if this run deploys no release. The old annotation is then kept, and the
    result is empty if there is none.
    """
    old = read_declared_metadata(previous, name).get("annotations", {})
    if revision is None:
        return {CHANGED_BY: old[CHANGED_BY]} if CHANGED_BY in old else {}

    def choose_revision(new_hash: str) -> str:
        if new_hash == old.get(SPEC_HASH):
            return str(old.get(CHANGED_BY, 0))
        return str(revision)

    return {CHANGED_BY: pulumi.Output.from_input(spec_hash).apply(choose_revision)}


def read_revision(annotations: Mapping[str, str] | None) -> int:
    """Return the number of the revision that last changed an object, or 0 if none is recorded."""
    number = (annotations or {}).get(CHANGED_BY, "")
    return int(number) if number.isdecimal() else 0


def read_declared_metadata(previous: State, name: str) -> Mapping[str, Any]:
    """Return a workload's metadata from Pulumi's state before this run. Empty if it is new."""
    workloads = [*previous.of_type(Type.DEPLOYMENT), *previous.of_type(Type.CRON_JOB)]
    return next((item["metadata"] for item in workloads if name_in(item) == name), {})
