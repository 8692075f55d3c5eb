"""The Ingress, which leads each public host to its Service."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final, Protocol

import pulumi
import pulumi_command as command

from honeydue.application.manifests import encoded, labels
from honeydue.cloudflare.zone import EDGE_SECONDS
from honeydue.config.hashing import content_hash
from honeydue.config.settings import DnsSettings
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.objects import KubernetesObject, Secret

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
    `after`: once Traefik runs."""

    namespace: Namespace
    dns: DnsSettings
    origin: Origin | None
    after: pulumi.Input[pulumi.Resource]


class Ingress(pulumi.ComponentResource):
    """The Ingress of the chosen mode: on port 80, or on 443 with the origin's certificate.

    Another mode or other hosts are another Ingress, so that both are there while Cloudflare changes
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
        first = [args.after]
        if args.origin is not None:
            first.append(self._certificate(f"{name}-tls", args.namespace, args.origin, child))
            name = f"{name}-https"
        manifest = ingress(
            namespace=args.namespace.namespace,
            api=args.dns.api,
            admin=args.dns.admin,
            landing=args.dns.landing,
            tls=args.origin is not None,
        )
        entrance = KubernetesObject(
            "networking.k8s.io/v1:Ingress",
            manifest["metadata"]["name"],
            **manifest,
            # An older production has it by this name.
            opts=_after(child, *first, aliases=[pulumi.Alias(name=name)]),
        )
        self.answers = command.local.Command(
            f"{name}-answers",
            create=f"sleep {TRAEFIK_SECONDS}",
            # This is deleted after the records that lead to its Ingress, and before the Ingress and
            # its certificate: some of Cloudflare's machines still use them for a while.
            delete=f"sleep {EDGE_SECONDS}",
            triggers=[manifest["metadata"]["name"]],
            opts=_after(child, entrance),
        )
        self.register_outputs({})

    @staticmethod
    def _certificate(
        name: str, namespace: Namespace, origin: Origin, opts: pulumi.ResourceOptions
    ) -> Secret:
        return Secret(
            name,
            metadata={
                "name": TLS_SECRET,
                "namespace": namespace.namespace,
                "labels": labels("ingress"),
            },
            type="kubernetes.io/tls",
            data={
                "tls.crt": origin.certificate.apply(encoded),
                "tls.key": origin.private_key.apply(encoded),
            },
            opts=opts,
        )


def _after(
    opts: pulumi.ResourceOptions, *first: pulumi.Input[pulumi.Resource], **more: Any
) -> pulumi.ResourceOptions:
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=first, **more))


def ingress(
    *, namespace: pulumi.Input[str], api: str, admin: str, landing: str, tls: bool
) -> dict[str, Any]:
    """Metadata and spec. The routers live on port 443 alone with `tls`, else on 80 alone.

    The name has a hash of the hosts: Pulumi replaces an object with another name, and updates one
    with the same name in place. Then a renamed host would answer 404 while users still ask for it.

    The landing page is served by the api. No middleware: a redirect to https at the origin would
    loop for ever under Cloudflare's flexible mode.
    """
    services = {api: "api", landing: "api", admin: "admin"}
    annotations = {
        "traefik.ingress.kubernetes.io/router.entrypoints": "websecure" if tls else "web",
        # Pulumi would wait for a load balancer's address, which Traefik in the host's network,
        # without a Service, never publishes; the records in DNS point at the nodes themselves.
        "pulumi.com/skipAwait": "true",
    }
    spec: dict[str, Any] = {
        "rules": [
            {
                "host": host,
                "http": {
                    "paths": [
                        {
                            "path": "/",
                            "pathType": "Prefix",
                            "backend": {"service": {"name": name, "port": {"name": "http"}}},
                        }
                    ]
                },
            }
            for host, name in services.items()
        ],
    }
    if tls:
        spec["tls"] = [{"hosts": list(services), "secretName": TLS_SECRET}]
    return {
        "metadata": {
            "name": f"honeydue-{'https-' if tls else ''}{content_hash(services)}",
            "namespace": namespace,
            "labels": labels("ingress"),
            "annotations": annotations,
        },
        "spec": spec,
    }
