"""Tells who has written a Kubernetes object, from its `metadata.managedFields`.

Kubernetes keeps one entry there for each writer: its name (`manager`), the `time` of its last
write, and the fields whose current values it has set (`fieldsV1`). For example:

    {"manager": "kubectl-edit", "time": "…", "fieldsV1": {"f:spec": {"f:replicas": {}}}}

This program writes under two names. Pulumi's provider is `FIELD_OWNER`. A deploy's own patches,
which pause a canary or put a service back, are `CLIENT_NAME`. Any other writer counts as manual,
except `kubectl-rollout`, because a restart is not drift.

Removing a field adds no entry. So the entries can show that a change is ours, but a manual change
may leave no trace.
"""

from honeydue.clients.kubernetes.client import CLIENT_NAME, FIELD_OWNER, KUBECTL_ROLLOUT, Manifest


def list_writers(live: Manifest) -> list[Manifest]:
    """Return the entries of the object's `managedFields`."""
    return list(live["metadata"].get("managedFields") or ())


def has_bypassed_pulumi(writer: Manifest) -> bool:
    """Return True if this writer is not Pulumi's provider, and has set the object's content.

    Metadata and status are not content, because Kubernetes's own controllers write them.
    """
    content = (writer.get("fieldsV1") or {}).keys() - {"f:metadata", "f:status"}
    return bool(content) and writer["manager"] != FIELD_OWNER


def find_spec_keys_we_patched(live: Manifest) -> set[str]:
    """Return the fields that a deploy has set without Pulumi's provider, such as `spec.paused`.

    Only the top-level keys of `spec` are returned. A patch of an image appears as `spec.template`.
    """
    fields = set()
    for writer in list_writers(live):
        if writer["manager"] == CLIENT_NAME:
            for key in writer["fieldsV1"].get("f:spec", ()):
                fields.add(f"spec.{key.removeprefix('f:')}")
    return fields


def we_wrote_last(live: Manifest) -> bool:
    """Return True if this program has written the object's content after every manual writer.

    The times have only whole seconds. A manual write in the same second counts as the later one.
    """
    our_times = {}
    manual_times = {}
    for writer in list_writers(live):
        name, time = writer["manager"], writer.get("time") or ""
        if name != FIELD_OWNER and not has_bypassed_pulumi(writer):
            continue  # It has written only metadata or status.
        if name in (FIELD_OWNER, CLIENT_NAME):
            our_times[name] = time
        elif name != KUBECTL_ROLLOUT:
            manual_times[name] = time
    our_last_write = max(our_times.values(), default="")
    return all(time < our_last_write for time in manual_times.values())
