"""The Ingresses, which lead each public host to its Service: one for each route."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import pulumi
import pulumi_command as command
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.networking import v1 as networking

from honeydue.application.rollout import Done, Steps
from honeydue.application.traefik_middlewares import ANNOTATION
from honeydue.clients.kubernetes import NAMESPACE
from honeydue.config.hashing import content_hash
from honeydue.config.services import Route
from honeydue.config.timeouts import EDGE_SECONDS
from honeydue.kubernetes.manifests import encoded, metadata
from honeydue.kubernetes.namespace import Namespace

TLS_SECRET: Final = "honeydue-origin-tls"
TRAEFIK_SECONDS: Final = 5  # until every node has read a changed object; Traefik looks every two


class Origin(Protocol):
    """The nodes' certificate for Cloudflare, and its key. Both are PEM."""

    @property
    def certificate(self) -> pulumi.Output[str]: ...

    @property
    def private_key(self) -> pulumi.Output[str]: ...


@dataclass(frozen=True, kw_only=True)
class IngressArgs:
    """`origin`: the nodes' certificate in `strict` mode; without it the origin speaks http.
    `routes`: with the names of their middlewares. `rows`: once each serves. `after`: once Traefik
    runs, and has loaded these middlewares."""

    namespace: Namespace
    routes: Mapping[Route, tuple[str, ...]]
    rows: Mapping[str, pulumi.Input[pulumi.Resource]]
    steps: Steps
    origin: Origin | None
    after: Sequence[pulumi.Input[pulumi.Resource]]


class Ingress(pulumi.ComponentResource):
    """The Ingress of the chosen mode: on port 80, or on 443 with the origin's certificate.

    Other middlewares are an update in place, so that the smoke test meets them.

    Another mode or another host is another Ingress, so that both are there while Cloudflare changes
    from one to the other: the new one is made first, and Pulumi deletes last. Each is a resource of
    its own. As replacements of one resource, a change that broke off and is taken back would delete
    the Ingress that is in use: Pulumi deletes what was replaced by its name in the cluster.
    """

    answers: pulumi.Resource
    """Once it is there, the nodes answer as `dns.ssl` says."""

    def __init__(
        self, name: str, args: IngressArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Ingress", name, None, opts)
        child = pulumi.ResourceOptions(
            parent=self,
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=args.namespace.resource,
        )
        # A host goes to a row only when that row runs.
        first = [*args.after, *(args.rows[route.service_name] for route in args.routes)]
        tls = args.origin is not None
        if args.origin is not None:
            first.append(self._certificate(f"{name}-tls", args.namespace, args.origin, child))
            name = f"{name}-https"
        ingresses: dict[Route, Done] = {}
        # Longer paths come first: without its route, a path would take the one to `/`.
        for route in sorted(args.routes, key=lambda route: -len(route.path)):
            title = name_of(route, tls=tls)
            longer = [ingresses[other] for other in ingresses if other.host == route.host]
            ingress = networking.Ingress(
                title,
                metadata={
                    **metadata(title, args.namespace.namespace, "ingress"),
                    "annotations": _annotations(args.routes[route], tls=tls),
                },
                spec=spec(route, tls=tls),
                opts=child.merge(pulumi.ResourceOptions(depends_on=[*first, *longer])),
            )
            ingresses[route] = args.steps.route(ingress)
        self.answers = command.local.Command(
            f"{name}-answers",
            create=f"sleep {TRAEFIK_SECONDS}",
            # This is deleted after the records that lead to its Ingress, and before the Ingress and
            # its certificate: some of Cloudflare's machines still use them for a while.
            delete=f"sleep {EDGE_SECONDS}",
            triggers=sorted(name_of(route, tls=tls) for route in ingresses),
            opts=child.merge(pulumi.ResourceOptions(depends_on=[*ingresses.values()] or first)),
        )
        self.register_outputs({})

    @staticmethod
    def _certificate(
        name: str, namespace: Namespace, origin: Origin, opts: pulumi.ResourceOptions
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
    """Return a name that changes with the host, the path and the mode."""
    return f"honeydue-{'https-' if tls else ''}{content_hash({route.host: route.path})}"


def _annotations(chain: Sequence[str], *, tls: bool) -> dict[str, str]:
    """The routers live on port 443 alone with `tls`, else on 80 alone. There is no redirect to
    https: at the origin it would loop for ever under Cloudflare's flexible mode."""
    names = ",".join(f"{NAMESPACE}-{name}@kubernetescrd" for name in chain)
    return {
        **({ANNOTATION: names} if chain else {}),
        "traefik.ingress.kubernetes.io/router.entrypoints": "websecure" if tls else "web",
        # Pulumi would wait for a load balancer's address, which Traefik in the host's network,
        # without a Service, never publishes; the records in DNS point at the nodes themselves.
        "pulumi.com/skipAwait": "true",
    }


def spec(route: Route, *, tls: bool) -> networking.IngressSpecArgsDict:
    """`tls`: with the origin's certificate."""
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
