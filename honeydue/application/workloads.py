"""api, worker and admin: a Deployment each, and a Service for those that listen."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

import pulumi

from honeydue.application.configuration import Configuration
from honeydue.application.manifests import (
    GATEKEEPER,
    deployment,
    service,
    workloads,
)
from honeydue.config.settings import DnsSettings
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.objects import KubernetesObject


@dataclass(frozen=True, kw_only=True)
class WorkloadsArgs:
    """`images`: service → `…@sha256:…`, all of the commit `release`. `boot_minutes`: how long api
    may take to start. `nodes`: their number. `with_worker`: false while the old cluster has it.
    `files`: the secrets that are files. `after`: what must work before the first pod starts."""

    namespace: Namespace
    dns: DnsSettings
    release: str
    images: Mapping[str, pulumi.Input[str]]
    boot_minutes: int
    nodes: int
    with_worker: bool
    files: tuple[str, ...]
    configuration: Configuration
    after: tuple[pulumi.Resource, ...] = ()


class Workloads(pulumi.ComponentResource):
    """Everything in catalogue.WORKLOADS, waited for until it is rolled out.

    The api is the gatekeeper: the others roll when it is healthy, so a release that does not start
    leaves them as they are."""

    def __init__(
        self, name: str, args: WorkloadsArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Workloads", name, None, opts)
        child = pulumi.ResourceOptions(
            parent=self,
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=args.namespace.resource,
        )
        hosts = {"api": args.dns.api, "admin": args.dns.admin}
        gatekeeper: list[pulumi.Resource] = []
        for workload in workloads(args.boot_minutes, args.nodes):
            if workload.singleton and not args.with_worker:
                workload = replace(workload, replicas=0)  # noqa: PLW2901
            patience = f"{workload.wait_seconds}s"
            rollout = KubernetesObject(
                "apps/v1:Deployment",
                f"{name}-{workload.name}",
                **deployment(
                    workload,
                    namespace=args.namespace.namespace,
                    image=args.images[workload.name],
                    tag=args.release,
                    config=args.configuration.configs[workload.name],
                    secrets=args.configuration.secrets,
                    ca=args.configuration.ca,
                    host=hosts.get(workload.name),
                    files=args.files,
                ),
                opts=pulumi.ResourceOptions.merge(
                    child,
                    # As a whole, since pull secret and PriorityClass are used by name only.
                    pulumi.ResourceOptions(
                        depends_on=[args.namespace, args.configuration, *args.after, *gatekeeper],
                        custom_timeouts=pulumi.CustomTimeouts(create=patience, update=patience),
                    ),
                ),
            )
            if workload.name == GATEKEEPER:
                gatekeeper = [rollout]
            if workload.port is not None:
                # It waits for endpoints, and so for the Deployment: begun before it, it would hold
                # one of the engine's places meanwhile, and with `--parallel 1` the only one.
                KubernetesObject(
                    "core/v1:Service",
                    f"{name}-{workload.name}-service",
                    **service(workload, namespace=args.namespace.namespace),
                    opts=pulumi.ResourceOptions.merge(
                        child, pulumi.ResourceOptions(depends_on=[rollout])
                    ),
                )
        self.register_outputs({})
