"""Traefik's Middleware objects for the rows' `middlewares`, each named by its content."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pulumi
from lightkube.resources.networking_v1 import Ingress
from pulumi_kubernetes import apiextensions
from pulumi_kubernetes.core import v1 as core

from honeydue.application.rollout import After
from honeydue.clients.cluster import Cluster
from honeydue.clients.objects import annotation
from honeydue.config import middlewares
from honeydue.config.hashing import content_hash
from honeydue.config.services import Middleware, Route
from honeydue.config.settings import Settings
from honeydue.kubernetes import middleware_trial
from honeydue.kubernetes.manifests import encoded, metadata
from honeydue.kubernetes.namespace import Namespace

ANNOTATION: Final = "traefik.ingress.kubernetes.io/router.middlewares"


@dataclass(frozen=True, kw_only=True)
class MiddlewaresArgs:
    namespace: Namespace
    settings: Settings
    api: pulumi.Output[Cluster]
    after: Sequence[pulumi.Input[pulumi.Resource]]
    """Once Traefik runs."""


class Middlewares:
    """A changed middleware is a new object. So no route in use has one that Traefik has not
    tried."""

    chains: dict[Route, tuple[str, ...]]
    """Every route, with the names of its Middleware objects."""

    def __init__(self, args: MiddlewaresArgs, parent: pulumi.Resource) -> None:
        self._args = args
        table = args.settings.services
        self._options = pulumi.ResourceOptions(parent=parent, deleted_with=args.namespace.resource)
        self._secrets: dict[str, core.Secret] = {}
        self._objects: dict[str, apiextensions.CustomResource] = {}
        self._entries = [
            (row.name, entry, f"honeydue:services.{row.name}.middlewares[{index}]")
            for row in table.values()
            for index, entry in enumerate(row.middlewares)
        ]
        self.chains = {}
        for route, chain in middlewares.chains(table).items():
            if chain == [middlewares.NO_OP]:
                setting = f"honeydue:services.{route.service_name}.middlewares"
                self._entries.append((route.service_name, chain[0], setting))
            self.chains[route] = tuple(_name(route.service_name, entry) for entry in chain)

    def load(self, rows: Mapping[str, pulumi.Input[pulumi.Resource]]) -> After:
        """Declare the remaining middlewares that name no row, or one of these.

        Return what resolves when every Traefik has taken them.
        """
        new = {}
        for row, entry, setting in self._entries:
            if _name(row, entry) not in self._objects and entry.callee in (None, *rows):
                self._declare(row, entry, setting, [rows[entry.callee]] if entry.callee else [])
                new[_name(row, entry)] = setting
        objects = [self._objects[name] for name in new]
        if not objects or pulumi.runtime.is_dry_run():
            return objects
        created = pulumi.Output.all(self._args.api, *(middleware.id for middleware in objects))
        tried: pulumi.Output[Any] = created.apply(lambda known: self._try_out(known[0], new))
        return [*objects, tried.apply(lambda _: objects[0])]

    def _declare(self, row: str, entry: Middleware, setting: str, callees: After) -> None:
        name = _name(row, entry)
        spec = _spec(entry)
        after = [*self._args.after, *callees]
        if entry.secret:
            after.append(self._secret(entry.secret))
        if pulumi.runtime.is_dry_run():
            # The plugin would refuse it too, without the setting's name. So it waits for the check.
            checked = self._args.api.apply(
                lambda api: middleware_trial.check_schema(api, setting, name, spec)
            )
            after.append(checked.apply(lambda _: self._args.namespace.resource))
        self._objects[name] = apiextensions.CustomResource(
            name,
            api_version=middleware_trial.VERSION,
            kind="Middleware",
            metadata=metadata(name, self._args.namespace.namespace, row),
            spec=spec,
            opts=self._options.merge(pulumi.ResourceOptions(depends_on=after)),
        )

    def _secret(self, name: str) -> core.Secret:
        """Its name stays, so a new password needs no new route."""
        if name not in self._secrets:
            users = self._args.settings.secret_values[name]
            self._secrets[name] = core.Secret(
                _secret_name(name),
                metadata=metadata(_secret_name(name), self._args.namespace.namespace, "ingress"),
                type="Opaque",
                data={"users": encoded(users)},
                opts=self._options,
            )
        return self._secrets[name]

    async def _try_out(self, cluster: Cluster, settings: Mapping[str, str]) -> None:
        """Those that no Ingress names yet."""
        ingresses = await asyncio.to_thread(cluster.all, Ingress)
        in_use = " ".join(annotation(ingress, ANNOTATION) for ingress in ingresses)
        if new := {name: place for name, place in settings.items() if name not in in_use}:
            await asyncio.to_thread(middleware_trial.try_out, cluster, new, _say)


def _say(line: str) -> None:
    pulumi.log.info(line, ephemeral=True)


def _name(row: str, middleware: Middleware) -> str:
    digest = content_hash({"spec": json.dumps(_spec(middleware), sort_keys=True)})
    return re.sub("-+", "-", f"{row}-{middleware.kind.lower()}-{digest}")  # as Traefik writes it


def _spec(middleware: Middleware) -> Mapping[str, Any]:
    secret = {"secret": _secret_name(middleware.secret)} if middleware.secret else {}
    return {middleware.kind: {**options_of(middleware), **secret}}


def options_of(middleware: Middleware) -> dict[str, Any]:
    """Return its options. Unless they name another source, it goes by the user's address.

    That is the last one in X-Forwarded-For. Traefik's default would be Cloudflare's own.
    """
    options = middleware.options
    if middleware.kind in ("ipAllowList", "ipWhiteList"):
        return _by_user(options)
    source = options.get("sourceCriterion") or {}
    is_by_address = isinstance(source, dict) and source.keys() <= {"ipStrategy"}
    # Without a source, inFlightReq counts all requests of a host together.
    has_a_source = middleware.kind == "rateLimit" or (middleware.kind == "inFlightReq" and source)
    if is_by_address and has_a_source:
        return {**options, "sourceCriterion": _by_user(source)}
    return options


def _by_user(options: dict[str, Any]) -> dict[str, Any]:
    strategy = options.get("ipStrategy") or {}
    if not isinstance(strategy, dict) or strategy.keys() & {"depth", "excludedIPs"}:
        return options
    return {**options, "ipStrategy": {**strategy, "depth": 1}}


def _secret_name(name: str) -> str:
    return f"users-{content_hash({'secret': name})}"
