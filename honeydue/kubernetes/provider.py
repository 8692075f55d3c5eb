"""The one way into the cluster: every Kubernetes resource goes through the provider made here."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

import pulumi
import pulumi_kubernetes as kubernetes

from honeydue.clients.kubernetes import FIELD_OWNER
from honeydue.clients.pulumi_internals import Amendment, Declaration, amend_subtree
from honeydue.kubernetes.manifests import encoded


def connect(
    name: str,
    kubeconfig: pulumi.Input[str],
    cluster_identifier: str,
    ready: pulumi.Input[Sequence[pulumi.Resource]],
    opts: pulumi.ResourceOptions | None = None,
) -> kubernetes.Provider:
    """Makes the provider.

    `kubeconfig` is text and must be known at preview: were it unknown, every object in the cluster
    would be shown as perhaps different. So it comes from the PKI alone, and the wait for the
    cluster is an order (`ready`), not a value: the plugin decides once, when it is configured and
    without a retry, whether the cluster can be reached.

    `cluster_identifier` must be the same from the first deploy on (`<cluster>-<stack>`): with it a
    changed kubeconfig updates the provider; without it, it would replace everything in the cluster.
    """
    return kubernetes.Provider(
        name,
        kubeconfig=pulumi.Output.secret(kubeconfig).apply(never_empty),
        cluster_identifier=cluster_identifier,
        enable_server_side_apply=True,
        # A killed `up` and a restored snapshot both leave objects that are ours but not in the
        # state; and a configuration that comes back finds its retained, identical ConfigMap.
        upsert_existing_objects=True,
        # The pull secret and the origin's certificate keep their names and are rotated in place.
        # What is `immutable: true` (named by content) is still replaced: the plugin looks at that
        # field (provider/pkg/provider/force_new.go).
        enable_secret_mutable=True,
        opts=pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=ready)),
    )


def never_empty(kubeconfig: str) -> str:
    """Empty means "not set" to the plugin: it would take the operator's own current context."""
    if not kubeconfig.strip():
        raise pulumi.RunError("the kubeconfig is empty; refusing to use this machine's own context")
    return kubeconfig


def remove_copies(admin_key: str) -> None:
    """Deletes what the plugin leaves in the temporary folder: each time it starts, it writes the
    kubeconfig there for Helm, which nothing here uses (writeKubeconfigToFile in
    provider/pkg/provider/util.go)."""
    for file in Path(tempfile.gettempdir()).glob("kubeconfig*"):
        with suppress(OSError, ValueError):  # it is somebody else's, or gone
            if encoded(admin_key) in file.read_text():
                file.unlink()


def inside(
    provider: kubernetes.Provider,
    *others: pulumi.ProviderResource,
    deleted_with: pulumi.Resource | None = None,
) -> pulumi.ResourceOptions:
    """Options of every component in the cluster: its providers, and the objects' field manager.

    `deleted_with` are the nodes. `pulumi destroy` deletes them, and need not delete the objects one
    by one before. That would also wait for ever for the pods of a lost node.

    All objects get the same field manager. The plugin would make one up at each create. An object
    that is taken over after a killed `up` would then have two, and a field that the program drops
    would stay for ever (fieldManagerName in provider/pkg/provider/provider.go).
    """
    options = pulumi.ResourceOptions(providers=[*others, provider], deleted_with=deleted_with)
    return amend_subtree(_set_field_manager).merge(options)


def _set_field_manager(args: Declaration) -> Amendment | None:
    if not args.type_.startswith("kubernetes:"):
        return None
    # Your own resource in __main__.py may have an ObjectMetaArgs here, or nothing.
    given = args.props.get("metadata") or {}
    metadata = cast("dict[str, Any]", given if isinstance(given, dict) else vars(given))
    annotations = {
        **(metadata.get("annotations") or {}),
        "pulumi.com/patchFieldManager": FIELD_OWNER,
        # Otherwise a field that somebody has set with kubectl would stop every later `up`.
        "pulumi.com/patchForce": "true",
    }
    props = {**args.props, "metadata": {**metadata, "annotations": annotations}}
    return Amendment(props=props, opts=args.opts)
