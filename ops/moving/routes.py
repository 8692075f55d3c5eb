"""Reads a cluster's request routing: DNS records, Ingresses, IngressRoutes and middlewares."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import product
from typing import Final

from honeydue.clients.cloudflare import Record, is_ours
from ops.moving.json_cluster import JsonCluster, JsonObject, dig, name_of

ANNOTATION: Final = "traefik.ingress.kubernetes.io/router."
_GROUPS: Final = ("traefik.io", "traefik.containo.us")  # the second is that of Traefik 2
_READ: Final = {"kind", "match", "middlewares", "services", "name", "namespace", "port"}

Matcher = tuple[str, str]
"""One matcher of a Traefik rule, such as ("PathPrefix", "/api")."""


@dataclass(frozen=True, kw_only=True)
class IngressRule:
    source: str
    """The object that defines the rule, such as `Ingress admin`."""
    namespace: str
    host: str = ""
    """The host name that the rule matches, or "" if it matches every host."""
    path: str = "/"
    is_exact: bool = False
    service: str = ""
    """The Kubernetes Service that the rule routes to, or "" if it has no single Service."""
    port: int | str | None = None
    middlewares: tuple[str, ...] = ()
    """The rule's Traefik middlewares, each as `<namespace>-<name>@kubernetescrd`."""
    entry_points: tuple[str, ...] = ()
    condition: str = ""
    """The rule's Traefik matchers other than host and path. These cannot be imported."""
    options: tuple[str, ...] = ()
    """The names of the rule's other fields, such as `priority` or `sticky`."""

    def receives_traffic(self, *, tls: bool) -> bool:
        """Return whether the rule is on the port that Cloudflare uses: 443 if `tls`, else 80."""
        return not self.entry_points or ("websecure" if tls else "web") in self.entry_points


def rules_of(cluster: JsonCluster) -> list[IngressRule]:
    """Return the Ingress and IngressRoute rules of all namespaces."""
    ingresses, routes = cluster.all("Ingress", ""), _custom(cluster, "ingressroutes")
    return [
        *(rule for ingress in ingresses for rule in _of_an_ingress(ingress)),
        *(rule for route in routes for rule in _of_an_ingress_route(route)),
    ]


def effective_rules(rules: Sequence[IngressRule], host: str, *, tls: bool) -> list[IngressRule]:
    """Return one ingress rule per path of this host, choosing the best match if several apply."""

    def rank(rule: IngressRule) -> tuple[bool, bool, bool, int]:
        return (
            bool(rule.host),
            rule.receives_traffic(tls=tls),
            not rule.is_exact,
            len(rule.middlewares),
        )

    own = [rule for rule in rules if rule.host in (host, "") and not rule.condition]
    by_path = {rule.path: replace(rule, host=host) for rule in sorted(own, key=rank)}
    return [by_path[path] for path in sorted(by_path)]


def _of_an_ingress(ingress: JsonObject) -> Iterator[IngressRule]:
    annotations, spec = ingress["metadata"].get("annotations") or {}, ingress["spec"]

    def listed(name: str) -> tuple[str, ...]:
        return tuple(re.findall(r"[^,\s]+", annotations.get(ANNOTATION + name, "")))

    entries = [
        (rule.get("host", ""), path)
        for rule in spec.get("rules") or ()
        for path in dig(rule, "http", "paths") or ()
    ]
    if "defaultBackend" in spec:
        entries.append(("", {"backend": spec["defaultBackend"]}))
    for host, path in entries:
        service = path["backend"].get("service") or {}
        yield IngressRule(
            source=f"Ingress {name_of(ingress)}",
            namespace=ingress["metadata"]["namespace"],
            host=host,
            path=path.get("path") or "/",
            is_exact=path.get("pathType") == "Exact",
            service=service.get("name", ""),
            port=dig(service, "port", "number") or dig(service, "port", "name"),
            middlewares=listed("middlewares"),
            entry_points=listed("entrypoints"),
        )


def _of_an_ingress_route(route: JsonObject) -> Iterator[IngressRule]:
    namespace = route["metadata"]["namespace"]
    for entry in dig(route, "spec", "routes") or ():
        service, *others = entry.get("services") or [{}]
        is_plain = not others and service.get("kind", "Service") == "Service"
        for matchers in _alternatives(entry["match"]):
            known = {
                name: value for name, value in matchers if name in ("Host", "PathPrefix", "Path")
            }
            further = [matcher for matcher in matchers if matcher not in known.items()]
            start = re.match(r"\^?(/[\w/~-]*)", dict(further).get("PathRegexp", ""))
            yield IngressRule(
                source=f"IngressRoute {name_of(route)}",
                namespace=service.get("namespace") or namespace,
                host=known.get("Host", "").lower(),
                path=known.get("Path") or known.get("PathPrefix") or (start[1] if start else "/"),
                is_exact="Path" in known,
                service=service.get("name", "") if is_plain else "",
                port=service.get("port"),
                middlewares=tuple(_qualified(m, namespace) for m in entry.get("middlewares") or ()),
                entry_points=tuple(route["spec"].get("entryPoints") or ()),
                condition=", ".join(name for name, _ in further),
                options=tuple(sorted({*entry, *service} - _READ)),
            )


def _alternatives(rule: str) -> list[list[Matcher]]:
    """Split a Traefik rule into alternatives, each a list of matchers that must all match.

    The rule is parsed as a Python expression, after its operators and quotes are converted.
    """
    operators = {"&&": " and ", "||": " or ", "!": " not "}
    python = re.sub(r"`([^`]*)`|&&|\|\||!", lambda it: operators.get(it[0], repr(it[1])), rule)

    def expand(node: ast.expr) -> list[list[Matcher]]:
        if isinstance(node, ast.BoolOp):
            parts = [expand(value) for value in node.values]
            if isinstance(node.op, ast.Or):
                return [matchers for part in parts for matchers in part]
            return [[m for matchers in chosen for m in matchers] for chosen in product(*parts)]
        if isinstance(node, ast.Call):
            return [[(ast.unparse(node.func), ast.literal_eval(value))] for value in node.args]
        return [[("a negation", "")]]

    try:
        return expand(ast.parse(f"({python})", mode="eval").body)
    except (SyntaxError, ValueError):
        return [[("a rule that could not be read", "")]]


# Middlewares


class MiddlewareObjects:
    """The Middleware objects of all namespaces, indexed by qualified Traefik name."""

    def __init__(self, cluster: JsonCluster) -> None:
        objects = _custom(cluster, "middlewares")
        self._objects = {_qualified(item["metadata"], ""): item for item in objects}

    def chain(
        self, names: Sequence[str], outer: Sequence[str] = ()
    ) -> Iterator[tuple[str, JsonObject]]:
        """Yield the name and Kubernetes object of each Traefik middleware in `names`.

        A `chain` middleware is replaced by its members. `outer` lists the enclosing chains, to
        prevent cycles. The object is None if the middleware is not a custom resource.
        """
        for name in names:
            if name in outer:
                continue
            item: JsonObject = self._objects.get(name)
            if links := dig(item, "spec", "chain", "middlewares"):
                namespace = item["metadata"]["namespace"]
                yield from self.chain([_qualified(m, namespace) for m in links], [*outer, name])
            else:
                yield name, item


def _qualified(reference: JsonObject, namespace: str) -> str:
    name = str(reference["name"])
    return (
        name if "@" in name else f"{reference.get('namespace') or namespace}-{name}@kubernetescrd"
    )


def _custom(cluster: JsonCluster, plural: str) -> list[JsonObject]:
    responses = [
        cluster.request("GET", f"/apis/{g}/v1alpha1/{plural}", also_ok=(404,)) for g in _GROUPS
    ]
    return [item for response in responses if response.ok for item in response.json["items"]]


# DNS


def hosts_of(cluster: JsonCluster, host: str, records: Sequence[Record], zone: str) -> list[str]:
    """Return the zone's hosts that point to the old cluster, following CNAMEs and wildcards.

    A host counts if it resolves to one of that cluster's nodes, or to the address that the
    application's main host name, `host`, had before the move.
    """
    nodes = [node["status"].get("addresses") or () for node in cluster.all("Node")]
    ours = {record.name for record in records if is_ours(record)}
    theirs = [record for record in records if not is_ours(record)]
    addresses = {address["address"] for node in nodes for address in node}
    for name in (host, f"old-{host}", f"old.{host}"):
        if name not in ours:
            addresses |= _resolve(name, theirs)
    names = {record.name for record in theirs} | {rule.host for rule in rules_of(cluster)}
    return sorted(
        name
        for name in names - ours
        if f".{name}".endswith(f".{zone}") and not name.startswith(("*", "old-", f"old.{zone}"))
        if _resolve(name, theirs) & addresses
    )


def _resolve(name: str, records: Sequence[Record], hops: int = 8) -> set[str]:
    """Resolve a host name to IP addresses using `records`, following CNAMEs and wildcards.

    A CNAME target that has no record in `records` is returned as a host name.
    """
    wildcard = f"*.{name.partition('.')[2]}"
    own = [record for record in records if record.name == name]
    if not own:
        own = [record for record in records if record.name == wildcard]
    addresses: set[str] = set()
    for record in own:
        if not record.content:
            continue
        if hops and (resolved := _resolve(record.content, records, hops - 1)):
            addresses |= resolved
        else:
            addresses.add(record.content)
    return addresses
