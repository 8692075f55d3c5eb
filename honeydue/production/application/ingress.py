"""Declares one Ingress per route, which sends a public host and path to a Service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import pulumi
import pulumi_command as command
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.networking import v1 as networking

from honeydue.clients.kubernetes.client import NAMESPACE
from honeydue.config.hashing import content_hash
from honeydue.config.models.services import Route
from honeydue.config.timeouts import EDGE_SECONDS, TRAEFIK_SECONDS
from honeydue.production.application.traefik_middlewares import ANNOTATION
from honeydue.production.cloudflare.zone import OriginPair
from honeydue.production.kubernetes.manifests import encoded, metadata
from honeydue.production.kubernetes.namespace import Namespace
from honeydue.production.stages import Stage, Stages

TLS_SECRET: Final = "honeydue-origin-tls"


@dataclass(frozen=True, kw_only=True)
class IngressArgs:
    """The inputs of the Ingress component.

    `origin` is the origin certificate in `strict` SSL mode. If None, the nodes serve plain HTTP.
    `routes` maps each route to its middleware names. `services` and `after` are Pulumi
    dependencies: they delay an Ingress until its service exists and Traefik has loaded the
    middlewares.
    """

    namespace: Namespace
    routes: Mapping[Route, tuple[str, ...]]
    services: Mapping[str, pulumi.Input[pulumi.Resource]]
    stages: Stages
    origin: OriginPair | None
    after: Sequence[pulumi.Input[pulumi.Resource]]


class Ingress(pulumi.ComponentResource):
    """The Ingresses, on port 443 if there is an origin certificate and on port 80 otherwise.

    Changing a route's middlewares updates its Ingress in place, so the change is already in effect
    when the deploy's smoke test requests the public URLs.

    Changing the host or SSL mode creates a new Ingress, and Pulumi deletes the old one last, so
    both exist while Cloudflare switches over. The new Ingress is a separate Pulumi resource, not a
    replacement. An interrupted replacement would leave the old Ingress pending deletion. Reverting
    the change would then reuse the old name, and Pulumi would delete the Ingress that is in use.
    """

    serving: pulumi.Resource
    """A resource that is created once the nodes serve traffic in the configured SSL mode."""

    def __init__(
        self, name: str, args: IngressArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Ingress", name, None, opts)
        child = args.namespace.inside(self)
        prerequisites = [*args.after, *(args.services[route.service_name] for route in args.routes)]
        tls = args.origin is not None
        if args.origin is not None:
            prerequisites.append(
                self._certificate(f"{name}-tls", args.namespace, args.origin, child)
            )
            name = f"{name}-https"
        ingresses: dict[Route, pulumi.Resource] = {}
        # Create longer paths first, or their requests would briefly match the route for `/`.
        for route in sorted(args.routes, key=lambda route: -len(route.path)):
            title = name_of(route, tls=tls)
            longer = [ingresses[other] for other in ingresses if other.host == route.host]
            held = child.merge(args.stages.hold(Stage.ROUTE, title))
            ingresses[route] = networking.Ingress(
                title,
                metadata={
                    **metadata(title, args.namespace.namespace, "ingress"),
                    "annotations": _annotations(args.routes[route], tls=tls),
                },
                spec=spec(route, tls=tls),
                opts=held.merge(pulumi.ResourceOptions(depends_on=[*prerequisites, *longer])),
            )
        held = child.merge(args.stages.hold(Stage.DNS))
        self.serving = command.local.Command(
            f"{name}-answers",
            create=f"sleep {TRAEFIK_SECONDS}",
            # Wait between deleting the DNS records and deleting the Ingress and its certificate,
            # because some Cloudflare edge servers keep using the old records for a while.
            delete=f"sleep {EDGE_SECONDS}",
            triggers=sorted(name_of(route, tls=tls) for route in ingresses),
            opts=held.merge(
                pulumi.ResourceOptions(depends_on=list(ingresses.values()) or prerequisites)
            ),
        )
        self.register_outputs({})

    @staticmethod
    def _certificate(
        name: str, namespace: Namespace, origin: OriginPair, opts: pulumi.ResourceOptions
    ) -> core.Secret:
        return core.Secret(
            name,
            metadata=metadata(TLS_SECRET, namespace.namespace, "ingress"),
            type="kubernetes.io/tls",
            data={
                "tls.crt": origin.certificate.apply(encoded),
                "tls.key": origin.private_key.apply(encoded),
            },
            opts=opts,
        )


def name_of(route: Route, *, tls: bool) -> str:
    """Return the Ingress name, which is unique to the host, path and TLS mode."""
    return f"honeydue-{'https-' if tls else ''}{content_hash({route.host: route.path})}"


def _annotations(chain: Sequence[str], *, tls: bool) -> dict[str, str]:
    """Return the annotations that select an Ingress's middlewares and its port (443 or 80).

    There is no redirect to HTTPS. In `flexible` SSL mode, Cloudflare always connects to the nodes
    over HTTP, so a redirect would loop.
    """
    return {
        ANNOTATION: ",".join(f"{NAMESPACE}-{name}@kubernetescrd" for name in chain),
        "traefik.ingress.kubernetes.io/router.entrypoints": "websecure" if tls else "web",
        # Pulumi would wait for a load balancer address. Traefik never publishes one, because it
        # uses hostNetwork and DNS points directly to the nodes.
        "pulumi.com/skipAwait": "true",
    }


def spec(route: Route, *, tls: bool) -> networking.IngressSpecArgsDict:
    """Return the Ingress spec for a route. With `tls`, it uses the origin certificate."""
    path: networking.HTTPIngressPathArgsDict = {
        "path": route.path,
        "path_type": "Prefix",
        "backend": {"service": {"name": route.service_name, "port": {"name": "http"}}},
    }
    result: networking.IngressSpecArgsDict = {
        "rules": [{"host": route.host, "http": {"paths": [path]}}]
    }
    if tls:
        result["tls"] = [{"hosts": [route.host], "secret_name": TLS_SECRET}]
    return result
