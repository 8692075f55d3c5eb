"""The namespace that holds honeyDue, under Pod Security `restricted`."""

from __future__ import annotations

import pulumi
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.scheduling import v1 as scheduling

from honeydue.clients.kubernetes import NAMESPACE
from honeydue.kubernetes.manifests import PRIORITIES

POD_SECURITY = {
    f"pod-security.kubernetes.io/{mode}{suffix}": value
    for mode in ("enforce", "audit", "warn")
    # The version is pinned, so that a Kubernetes upgrade does not tighten the rules by itself.
    for suffix, value in (("", "restricted"), ("-version", "v1.34"))
}


class Namespace(pulumi.ComponentResource):
    """The Namespace and the PriorityClasses that its pods name.

    The classes belong to the whole cluster, but Kubernetes refuses a pod whose class is missing:
    so they are made here, before everything else.
    """

    namespace: pulumi.Output[str]
    """Its name in the cluster, known once it exists: whatever uses it comes after it. What names a
    PriorityClass must besides depend on this component as a whole."""
    resource: core.Namespace
    """Objects name this in `deleted_with`: Kubernetes deletes them with the namespace."""

    def __init__(self, name: str, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__("honeydue:kubernetes:Namespace", name, None, opts)
        child = pulumi.ResourceOptions(parent=self)
        self.resource = core.Namespace(
            name,
            metadata={
                "name": NAMESPACE,
                "labels": {"app.kubernetes.io/part-of": "honeydue", **POD_SECURITY},
            },
            opts=child,
        )
        # A value never changes under its name: Kubernetes refuses that, and the plugin does not
        # replace for it, so the preview fails. Another value is another name (PRIORITIES).
        for priority, (value, why) in PRIORITIES.items():
            scheduling.PriorityClass(
                f"{name}-{priority.removeprefix('honeydue-')}",
                metadata={"name": priority},
                value=value,
                description=why,
                opts=child,
            )
        # From the namespace alone: were a class replaced, and so deleted first, everything whose
        # *properties* came from it would be deleted with it. `metadata` is known at preview; an id
        # is not.
        self.namespace = self.resource.metadata.apply(lambda metadata: str(metadata.name))
        self.register_outputs({"namespace": self.namespace})
