"""The application in the cluster: all that lives in its namespace, and users' way to it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import pulumi

from honeydue.cloudflare.edge import Edge
from honeydue.hetzner.node_pool import Nodes
from honeydue.k3s.access import Access
from honeydue.kubernetes.admission import Admission, AdmissionArgs
from honeydue.kubernetes.configuration import Configuration, ConfigurationArgs
from honeydue.kubernetes.database_jobs import Database
from honeydue.kubernetes.ingress import Ingress, IngressArgs
from honeydue.kubernetes.namespace import Namespace, NamespaceArgs
from honeydue.kubernetes.policies import Policies, PoliciesArgs
from honeydue.kubernetes.redis import Redis, RedisArgs
from honeydue.kubernetes.traefik import Traefik, TraefikArgs
from honeydue.kubernetes.workloads import Workloads, WorkloadsArgs
from honeydue.release import Release
from honeydue.settings import Settings


@dataclass(frozen=True, kw_only=True)
class ApplicationArgs:
    settings: Settings
    release: Release
    edge: Edge
    access: Access
    nodes: Nodes
    cidrs: pulumi.Input[Sequence[str]]
    """Cloudflare's, from which users come."""


class Application(pulumi.ComponentResource):
    """Rules come before pods, Redis and configuration before those who need them, users last."""

    def __init__(
        self, name: str, args: ApplicationArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Application", name, None, opts)
        settings, child = args.settings, pulumi.ResourceOptions(parent=self)
        namespace = Namespace(name, NamespaceArgs(), child)
        policies = Policies(
            "policies",
            PoliciesArgs(
                namespace=namespace,
                environment=settings.environment
                | {name: each.get_secret_value() for name, each in settings.secrets.items()},
            ),
            child,
        )
        traefik_args = TraefikArgs(namespace=namespace, cidrs=args.cidrs, access=args.access)
        traefik = Traefik("traefik", traefik_args, child)
        admission = Admission("admission", AdmissionArgs(images=settings.image_prefix), child)
        redis = Redis(
            "redis",
            RedisArgs(
                namespace=namespace,
                after=(admission,),
            ),
            child,
        )
        configuration = Configuration(
            "configuration",
            ConfigurationArgs(
                namespace=namespace,
                environment=settings.environment,
                secrets=settings.secrets,
                generated=redis.secrets,
                registry=settings.reader,
                ca=settings.database.ca,
            ),
            child,
        )
        guarded = pulumi.ResourceOptions(depends_on=[policies, admission])
        Database("database", namespace, settings, pulumi.ResourceOptions.merge(child, guarded))
        Workloads(
            "workloads",
            WorkloadsArgs(
                namespace=namespace,
                release=settings.release,
                dns=settings.dns,
                images=args.release.images,
                boot_minutes=settings.app.boot_minutes,
                nodes=len(settings.cluster.nodes),
                with_worker=settings.move is None or settings.move.worker == "new",
                files=settings.app.files,
                configuration=configuration,
                after=(policies, redis),
            ),
            child,
        )
        edge = args.edge
        ingress_args = IngressArgs(
            namespace=namespace,
            dns=settings.dns,
            origin=edge.zone.origin,
            after=traefik.applied,
        )
        entrance = Ingress("ingress", ingress_args, child)
        edge.send_users(args.nodes.servers, after=entrance.answers)
        self.register_outputs({})
