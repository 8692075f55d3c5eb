"""The Job that runs a row's `preDeploy` before any Deployment changes (docs/decisions.md).

The Job is named by the hash of its pod. So it runs once for each image, variable and secret, and
Pulumi waits until it is complete. Pulumi never deletes it, because that could kill a migration.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pulumi
from pulumi_kubernetes.batch import v1 as batch
from pulumi_kubernetes.core import v1 as core

from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.log_lines import last_log_lines, masking
from honeydue.config.hashing import content_hash
from honeydue.config.services import Service
from honeydue.config.timeouts import PRE_DEPLOY_SECONDS
from honeydue.kubernetes.manifests import metadata


class PreDeployJob:
    """`service`: the row's `preDeploy`. `pod`: its template. `api`: for the hooks."""

    name: pulumi.Output[str]
    """In the cluster. Unknown in a preview whose image is not built yet."""

    def __init__(
        self,
        resource_name: str,
        service: Service,
        pod: core.PodTemplateSpecArgsDict,
        api: pulumi.Output[Cluster],
    ) -> None:
        self._resource_name, self._service, self._pod, self._api = (
            resource_name,
            service,
            pod,
            api,
        )
        resolved: pulumi.Output[Any] = pulumi.Output.from_input(pod)
        self.name = resolved.apply(
            lambda pod: f"{service.name}-{content_hash({'pod': json.dumps(pod, sort_keys=True)})}"
        )

    def declare(self, namespace: pulumi.Input[str], opts: pulumi.ResourceOptions) -> batch.Job:
        timeout, name = f"{PRE_DEPLOY_SECONDS}s", self._resource_name
        own = pulumi.ResourceOptions(
            # A replacement or a rollback would kill a migration. `_clean_up` deletes ended Jobs.
            retain_on_delete=True,
            custom_timeouts=pulumi.CustomTimeouts(create=timeout, update=timeout),
            hooks=pulumi.ResourceHookBinding(
                before_create=[pulumi.ResourceHook(f"{name}-make-way", self._clean_up)],
                on_error=[pulumi.ErrorHook(f"{name}-report", self._report)],
            ),
        )
        return batch.Job(
            name,
            metadata={
                **metadata(self.name, namespace, self._service.name),
                # The next `up` tries a failed Job again, and waits for one that still runs.
                "annotations": {"pulumi.com/replaceUnready": "true"},
            },
            # A deadline would kill it, and after a TTL a refresh would run it again.
            spec={"backoff_limit": 0, "template": self._pod},
            opts=opts.merge(own),
        )

    async def _clean_up(self, hook: pulumi.ResourceHookArgs) -> None:
        """Waits for an earlier migration, and deletes the row's earlier Jobs. One with this Job's
        name stays unless it has failed, and Pulumi takes it over."""
        name = (hook.new_inputs or {})["metadata"]["name"]
        cluster = await self._api.future()
        assert cluster  # known in an `up`

        def say(line: str) -> None:
            pulumi.log.info(line, ephemeral=True)

        await asyncio.to_thread(jobs.clean_up_before, cluster, self._service.name, name, say)

    async def _report(self, hook: pulumi.ErrorHookArgs) -> bool:
        """Shows the last lines of the Job. Returns False: Pulumi is not to try it again."""
        name = (hook.new_inputs or {})["metadata"]["name"]
        cluster = await self._api.future()
        assert cluster
        pulumi.log.error(await asyncio.to_thread(_failure, cluster, self._service.row, name))
        return False


def _failure(cluster: Cluster, row: str, name: str) -> str:
    pods = jobs.pods_of(cluster, name)
    if any(map(jobs.is_running, pods)):
        return (
            f"preDeploy of {row} still runs, and no service was changed\n"
            "  fix: run the same again: it waits for that Job"
        )
    mask = masking(cluster)
    lines = [
        line for pod in pods for line in last_log_lines(cluster, pod["metadata"]["name"], mask, 10)
    ]
    log = "".join(f"\n  | {line}" for line in lines)
    return (
        f"preDeploy of {row} {jobs.outcome(pods, mask)}, and no service was changed{log}\n"
        "  fix: correct that, then run the same again"
    )
