"""The application in the cluster: all that lives in its namespace, and its Ingress."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import pulumi
from pydantic import SecretStr

from honeydue.application.configuration import Configuration, ConfigurationArgs
from honeydue.application.database_jobs import Database, Logins
from honeydue.application.ingress import Ingress, IngressArgs, Origin
from honeydue.application.policies import Policies, PoliciesArgs
from honeydue.application.redis import Redis, RedisArgs
from honeydue.application.workloads import Workloads, WorkloadsArgs
from honeydue.config.settings import App, DnsSettings
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.admission import Admission, AdmissionArgs
from honeydue.kubernetes.namespace import Namespace, NamespaceArgs
from honeydue.kubernetes.traefik import Traefik, TraefikArgs
from honeydue.registry import Login


@dataclass(frozen=True, kw_only=True)
class ApplicationArgs:
    release: str
    images: Mapping[str, pulumi.Output[str]]
    image_prefix: str
    registry: Login
    app: App
    environment: Mapping[str, str]
    secrets: Mapping[str, SecretStr]
    database_ca: str | None
    backup_logins: Logins = field(repr=False)
    node_count: int
    with_worker: bool
    """False while the old cluster has the worker."""
    dns: DnsSettings
    origin: Origin | None
    api: pulumi.Output[Cluster]
    cloudflare_cidrs: pulumi.Input[Sequence[str]]


class Application(pulumi.ComponentResource):
    """Rules come before pods, and Redis and the configuration before the pods that need them."""

    answers: pulumi.Resource
    """When this resource exists, the nodes answer for the public hosts."""

    def __init__(
        self, name: str, args: ApplicationArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Application", name, None, opts)
        child = pulumi.ResourceOptions(parent=self)
        namespace = Namespace(name, NamespaceArgs(), child)
        secrets = {name: each.get_secret_value() for name, each in args.secrets.items()}
        policies_args = PoliciesArgs(
            namespace=namespace, environment={**args.environment, **secrets}
        )
        policies = Policies("policies", policies_args, child)
        traefik_args = TraefikArgs(namespace=namespace, cidrs=args.cloudflare_cidrs, api=args.api)
        traefik = Traefik("traefik", traefik_args, child)
        admission = Admission("admission", AdmissionArgs(images=args.image_prefix), child)
        redis = Redis("redis", RedisArgs(namespace=namespace, after=(admission,)), child)
        configuration_args = ConfigurationArgs(
            namespace=namespace,
            environment=args.environment,
            secrets=args.secrets,
            generated=redis.secrets,
            registry=args.registry,
            ca=args.database_ca,
        )
        configuration = Configuration("configuration", configuration_args, child)
        guarded = pulumi.ResourceOptions(parent=self, depends_on=[policies, admission])
        Database("database", namespace, args.backup_logins, guarded)
        workloads_args = WorkloadsArgs(
            namespace=namespace,
            release=args.release,
            dns=args.dns,
            images=args.images,
            boot_minutes=args.app.boot_minutes,
            nodes=args.node_count,
            with_worker=args.with_worker,
            files=args.app.files,
            configuration=configuration,
            after=(policies, redis),
        )
        Workloads("workloads", workloads_args, child)
        ingress_args = IngressArgs(
            namespace=namespace, dns=args.dns, origin=args.origin, after=traefik.applied
        )
        self.answers = Ingress("ingress", ingress_args, child).answers
        self.register_outputs({})
