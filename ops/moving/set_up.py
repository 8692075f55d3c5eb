"""`ops init --from`: imports the old cluster's settings, and reports what was not imported."""

from __future__ import annotations

import os
import shlex
from itertools import count
from typing import Any

from honeydue.config.changes import DIRECT_HOST, ENVIRONMENT, IMAGES, RELEASE, SECRETS, SERVICES
from honeydue.config.models.redis import RedisSettings
from honeydue.config.models.services import pre_deploy_jobs
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from honeydue.moving import move_state
from ops.moving import routes
from ops.moving.application import OldApplication
from ops.moving.coverage import CoverageReport, as_text
from ops.moving.images import ImageSources
from ops.moving.pods import old_cluster
from ops.moving.progress import MOVE
from ops.moving.take_over import TakeOver
from ops.pulumi.settings import READING_TOKEN, WRITING_TOKEN
from ops.pulumi.stack import Stack
from ops.terminal import aligned, choose


def take_over(stack: Stack, kubeconfig: str) -> None:
    """Import the old cluster into the stack file, unless an earlier `init` already did."""
    config = stack.settings.decrypted()
    if MOVE in config:
        return
    cluster, settings = old_cluster(kubeconfig), stack.settings
    zone = settings.zone
    served = {
        rule.host for rule in routes.rules_of(cluster) if f".{rule.host}".endswith(f".{zone}")
    }
    if not served:
        what = f"no Ingress or IngressRoute of the old cluster has a host in {zone}"
        raise OpsError(
            what, "check honeydue:dns.zone against the old cluster's hosts: kubectl get ingress -A"
        )
    host = choose("Which host routes to your main service?", served, f"api.{zone}")
    print(f"\nReading the cluster in {kubeconfig}. This does not affect its traffic.", flush=True)
    old = OldApplication(cluster, [host], tls=settings.origin_has_tls)
    records = settings.cloudflare().records()
    sources = ImageSources(old, stack.folder, settings.app_path)
    if next(iter(old.importable)) not in sources.by_service:
        what = f"no pod reports a digest for {old.primary.image}, so it may not be in a registry"
        raise OpsError(
            what, "push the image, redeploy it on the old cluster from the registry, and rerun"
        )
    imported = TakeOver(
        old, sources, routes.hosts_of(cluster, host, records, zone), config, stack.name
    )
    plain: dict[str, Any] = _names(old, config, stack) | {
        SERVICES: imported.services,
        ENVIRONMENT: imported.environment,
    }
    secret = {f"{SECRETS}.{name}": text for name, text in imported.secrets.items()}
    secret["honeydue:inherited"] = imported.fingerprints
    if sources.checkout:
        plain |= {"honeydue:app.path": sources.checkout, RELEASE: sources.release}
    if imported.direct_host:
        plain[DIRECT_HOST] = imported.direct_host
    if old.redis:
        memory, policy = old.redis.limits()
        memory = max(memory, RedisSettings().mebibytes)
        plain["honeydue:redis"] = {"memory": f"{memory}Mi", "evictionPolicy": policy}
    plain[IMAGES] = imported.digests or None
    address, *owner, _ = old.primary.image.split("/") if "/" in old.primary.image else ("", "")
    credentials, builds = (
        sources.credentials(),
        any("build" in service for service in imported.services.values()),
    )
    if owner and (credentials or builds):
        user = credentials[0] if credentials else owner[0]
        plain["docker:registryAuth"] = [{"address": address, "username": user}]
        plain["honeydue:registry.namespace"] = owner[0]
        if credentials:
            secret[READING_TOKEN] = credentials[1]
            if builds:
                secret[WRITING_TOKEN] = credentials[1]
    elif not builds:
        plain["docker:registryAuth"] = None
    print()
    for path, setting in (plain | secret).items():
        stack.settings.set(path, setting, secret=path in secret)
        if setting is None:
            continue
        if path == SERVICES:
            shown = ", ".join(setting)
        elif isinstance(setting, str) and path not in secret:
            shown = setting
        else:
            shown = "set"
        print(f"  {path}  {shown}", flush=True)
    if not kubeconfig.startswith(("~", "/")):  # `move` may run in another folder.
        kubeconfig = os.path.relpath(kubeconfig, stack.folder)
    # Written last, because it marks the import as complete.
    stack.settings.set(
        MOVE,
        {"users": "old", "worker": "old", "kubeconfig": kubeconfig, "workers": imported.workers},
    )


def report(settings: Settings, kubeconfig: str) -> str:
    """Return a report of what `pulumi up` will start, and of what was not imported."""
    old = OldApplication(
        old_cluster(kubeconfig), settings.hosts, tls=settings.dns.ssl != "flexible"
    )
    services = settings.services
    workers = (
        [service.name for service in move_state.workers(settings.move, services)]
        if settings.move
        else []
    )
    others = [
        name for name, service in services.items() if name not in workers and service.replicas
    ]
    lines = [
        ("In both clusters", ", ".join(others)),
        ("One cluster at a time", f"{', '.join(workers) or 'nothing'} ({MOVE}.workers)"),
    ]
    migrations = [
        f"{job.service_name}: {shlex.join(job.command)}" for job in pre_deploy_jobs(services)
    ]
    none = "nothing: no migration was found. If its Job has expired, set the service's preDeploy"
    lines += (("Before new pods start", migration) for migration in migrations or [none])
    running = "\n    ".join(["What will run:", *aligned(lines)])
    if left_out := as_text(CoverageReport(old, settings).lines()):
        return f"{running}\n\n{left_out}"
    return running


def _names(old: OldApplication, config: dict[str, Any], stack: Stack) -> dict[str, Any]:
    """Return the settings that name the new cluster and its nodes.

    The cluster's name comes from the old cluster's images: `shop` for `shop-api`. Nodes are named
    `shop-1`, `shop-2` and so on, skipping names that Hetzner servers already have.
    """
    name = old.prefix.rpartition("/")[2] or stack.settings.cluster_name
    servers = list(stack.settings.hetzner().servers())
    free = (node for number in count(1) if (node := f"{name}-{number}") not in servers)
    nodes = [{**node, "name": next(free)} for node in config["honeydue:cluster"]["nodes"]]
    return {"honeydue:cluster.name": name, "honeydue:cluster.nodes": nodes}
