"""The application in the cluster: all that lives in its namespace, and its Ingress."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import pulumi

from honeydue.application.configuration import Configuration, ConfigurationArgs
from honeydue.application.database_jobs import Database, job_credentials
from honeydue.application.ingress import Ingress, IngressArgs, Origin
from honeydue.application.policies import Policies
from honeydue.application.redis import Redis, RedisArgs
from honeydue.application.rollout import Steps
from honeydue.application.traefik_middlewares import Middlewares, MiddlewaresArgs
from honeydue.application.workloads import Workloads, WorkloadsArgs
from honeydue.clients.cluster import Cluster, Node
from honeydue.config import services
from honeydue.config.services import IMAGE, Services
from honeydue.config.settings import Settings
from honeydue.config.versions import PYTHON_IMAGE
from honeydue.images.images import Images
from honeydue.k3s.releases import K3s, numbers
from honeydue.kubernetes.admission import Admission, AdmissionArgs
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.traefik import Traefik, TraefikArgs


@dataclass(frozen=True, kw_only=True)
class ApplicationArgs:
    settings: Settings
    images: Images
    steps: Steps
    origin: Origin | None
    api: pulumi.Output[Cluster]
    running: pulumi.Input[Mapping[str, Node]]
    cloudflare_cidrs: pulumi.Input[Sequence[str]]
    stopped: Sequence[str] = ()
    """The rows that get no pods for now."""


class Application(pulumi.ComponentResource):
    """Rules come before pods, and Redis and the configuration before the pods that need them."""

    namespace: pulumi.Output[str]
    """Its name. An object that uses it is created after the namespace."""
    answers: pulumi.Resource
    """When this resource exists, the nodes answer for the public hosts."""

    def __init__(
        self, name: str, args: ApplicationArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Application", name, None, opts)
        child = pulumi.ResourceOptions(parent=self)
        settings = args.settings
        table = settings.services
        namespace = Namespace(name, child)
        policies = Policies("policies", namespace, settings, child)
        traefik_args = TraefikArgs(
            namespace=namespace,
            origin_pull=settings.dns.manage_zone,
            cidrs=args.cloudflare_cidrs,
            api=args.api,
            k3s=_oldest_k3s(settings, args.running),
        )
        traefik = Traefik("traefik", traefik_args, child)
        running = [traefik.applied]
        middlewares_args = MiddlewaresArgs(
            namespace=namespace, settings=settings, api=args.api, after=running
        )
        middlewares = Middlewares(middlewares_args, self)
        others = _foreign_images(table) + ([PYTHON_IMAGE] if settings.alerts else [])
        admission_args = AdmissionArgs(prefix=settings.image_prefix, others=others)
        admission = Admission("admission", admission_args, child)
        redis = None
        if services.has_redis(table):
            redis_args = RedisArgs(
                namespace=namespace,
                settings=settings.redis,
                monitored=bool(settings.alerts),
                steps=args.steps,
                after=(admission, policies),
            )
            redis = Redis("redis", redis_args, child)
        configuration_args = ConfigurationArgs(
            namespace=namespace, settings=settings, generated=redis.secrets if redis else {}
        )
        configuration = Configuration("configuration", configuration_args, child)
        guarded = pulumi.ResourceOptions(parent=self, depends_on=[policies, admission])
        Database("database", namespace, job_credentials(settings), guarded)
        workloads_args = WorkloadsArgs(
            namespace=namespace,
            settings=settings,
            images=args.images,
            configuration=configuration,
            stopped=args.stopped,
            steps=args.steps,
            after=[
                args.images,
                policies,
                admission,
                *([redis] if redis else ()),
                *middlewares.load({}),
            ],
        )
        workloads = Workloads("workloads", workloads_args, child)
        ingress_args = IngressArgs(
            namespace=namespace,
            routes=middlewares.chains,
            rows=workloads.ready,
            steps=args.steps,
            origin=args.origin,
            after=[*running, *middlewares.load(workloads.ready)],
        )
        self.answers = Ingress("ingress", ingress_args, child).answers
        self.namespace = namespace.namespace
        self.register_outputs({})


def _oldest_k3s(
    settings: Settings, running: pulumi.Input[Mapping[str, Node]]
) -> pulumi.Output[str]:
    """During an upgrade the setting is ahead of the nodes."""

    def oldest(nodes: Mapping[str, Node]) -> str:
        versions = [node.k3s for node in nodes.values() if node.k3s]
        return min([K3s.read(settings.k3s).version, *versions], key=numbers)

    return pulumi.Output.unsecret(pulumi.Output.from_input(running).apply(oldest))


def _foreign_images(table: Services) -> list[str]:
    """Every image that the table names itself, also as another container in a `patch`."""
    patches = json.dumps([service.patch for service in table.values()])
    named = {service.image for service in table.values() if service.image}
    return sorted(named.union(re.findall(f'"image": "({IMAGE})"', patches)))
