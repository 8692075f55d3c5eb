"""Reverts drift, without ever bringing an object's previous declaration into effect.

The state has the previous manifests, and this run may change them. If the operator has closed a
route with kubectl and then added a password to the settings, applying the previous Ingress would
reopen it. So an object that runs or protects something is reverted only after Pulumi has
processed it, and only if Pulumi did not update it.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, Final

from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob

from honeydue.application.ingress import TRAEFIK_SECONDS
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import APPLY, FIELD_OWNER, name_in
from honeydue.clients.objects import metadata, name_of
from honeydue.errors import OpsError
from honeydue.release.drift import AS_PULUMI, Drift, is_foreign, writers

_INACTIVE: Final[dict[str, dict[str, Any]]] = {
    "Deployment": {"replicas": 0},
    "CronJob": {"suspend": True},
    "Ingress": {"rules": [{"host": "placeholder.invalid"}]},
}
"""The provider cannot update a missing object. It gets a placeholder with these `spec` fields."""
_PROTECTIONS: Final = ("Middleware", "Secret")

Generations = dict[tuple[type, str], int | None]
"""The `metadata.generation` of each workload, keyed by kind and name."""


def prepare(cluster: Cluster, drifts: Sequence[Drift]) -> list[Drift]:
    """Revert the drift that would block the update. Return the drift to revert after it."""
    later = [drift for drift in drifts if _must_wait(drift)]
    restore(cluster, [drift for drift in drifts if drift not in later])
    for drift in later:
        if drift.is_whole:
            _take_over_fields(cluster, drift)
        elif not drift.live:
            spec = drift.manifest["spec"] | _INACTIVE[drift.kind]
            _restore(cluster, replace(drift, manifest={**drift.manifest, "spec": spec}))
    return later


def _must_wait(drift: Drift) -> bool:
    if drift.kind in _PROTECTIONS:
        return bool(drift.live) and not drift.manifest.get("immutable")
    return drift.kind in _INACTIVE or not drift.manifest


def restore(cluster: Cluster, drifts: Sequence[Drift]) -> None:
    """Apply the state's manifests, as the provider would. Delete objects that have none."""
    for drift in drifts:
        _restore(cluster, drift)
    if any(drift.kind in _PROTECTIONS for drift in drifts):
        # Until Traefik has loaded them, requests for a protected path take a shorter route.
        time.sleep(TRAEFIK_SECONDS)


def generations(cluster: Cluster) -> Generations:
    workloads: list[Deployment | CronJob] = [*cluster.all(Deployment), *cluster.all(CronJob)]
    return {(type(one), name_of(one)): metadata(one).generation for one in workloads}


def require_unchanged(cluster: Cluster, earlier: Generations) -> None:
    """Stop before an update overwrites a manual change that the summary did not list."""
    now = generations(cluster) if earlier else {}
    for (kind, name), generation in earlier.items():
        if now.get((kind, name)) != generation:
            what = f"{name} was changed manually during this run, and was left as it is"
            raise OpsError(what, "rerun the command; its summary will list that change")


def delete_left_over(
    cluster: Cluster, drifts: Sequence[Drift], declared: Collection[tuple[str, str]]
) -> None:
    """Delete what a killed run has left, unless this run declares that kind and name."""
    left_over = [drift for drift in drifts if not drift.manifest]
    restore(cluster, [one for one in left_over if (one.kind, name_in(one.live)) not in declared])


def _restore(cluster: Cluster, drift: Drift) -> None:
    if not drift.manifest or (drift.is_whole and drift.live.get("immutable")):
        options = {"preconditions": {"uid": drift.live["metadata"]["uid"]}}
        cluster.request("DELETE", drift.path, options, also_ok=(404, 409))
        drift = replace(drift, is_whole=False)
    if drift.manifest:
        if drift.is_whole:
            _take_over_fields(cluster, drift)
        cluster.request(APPLY, f"{drift.path}?{AS_PULUMI}&force=true", drift.manifest)


def _take_over_fields(cluster: Cluster, drift: Drift) -> None:
    """Transfer the ownership of manually added fields to Pulumi's field manager.

    Server-side apply removes only the fields that the applying manager owns
    (kubernetes.io/docs/reference/using-api/server-side-apply).
    """
    response = cluster.request("GET", drift.path, also_ok=(404,))
    managers = writers(response.json) if response.ok else []
    foreign = [*filter(is_foreign, managers)]
    if not foreign:
        return
    ours = {
        **{"manager": FIELD_OWNER, "operation": "Apply", "fieldsType": "FieldsV1"},
        **{"apiVersion": drift.manifest["apiVersion"], "fieldsV1": {}},
    }
    others = []
    for writer in managers:
        if writer in foreign:
            fields = {key: part for key, part in writer["fieldsV1"].items() if key != "f:metadata"}
            ours["fieldsV1"] = _union(ours["fieldsV1"], fields)
        elif (writer["manager"], writer["operation"]) == (FIELD_OWNER, "Apply"):
            ours["fieldsV1"] = _union(ours["fieldsV1"], writer["fieldsV1"])
        else:
            others.append(writer)
    cluster.request("PATCH", drift.path, {"metadata": {"managedFields": [ours, *others]}})


def _union(first: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    return {key: _union(first.get(key, {}), other.get(key, {})) for key in first | other}
