"""`ops run SERVICE -- COMMAND`: a command with that row's image, variables and secrets."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, cast

import typer
from lightkube.models.core_v1 import PodSpec

from honeydue.clients.kubernetes import Manifest, name_in
from honeydue.errors import OpsError
from honeydue.kubernetes.manifests import SERVING
from honeydue.release.drift import WORKLOADS
from ops.cluster.one_off import run_once, verbatim
from ops.command import Commands, StackOption
from ops.pulumi.stack import Stack

app = Commands()


@app.add
def run(
    stack: StackOption,
    service: Annotated[str, typer.Argument(help="A row of honeydue:services.")],
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="-- COMMAND...", help="It replaces the image's CMD."),
    ] = None,
    *,
    entrypoint: Annotated[
        str, typer.Option(metavar="PROGRAM", help="In place of the image's ENTRYPOINT.")
    ] = "",
) -> int:
    """Run a command once, in a pod of its own with the image, variables, secrets and network rules
    of a service. It gets no users. The exit code is the command's."""
    if not command and not entrypoint:
        raise OpsError("the command is missing", f"ops run {service} -- COMMAND")
    spec = pod_for(_declared(stack, service), command or (), entrypoint)
    return run_once(stack.connect(), service, spec)


def _declared(stack: Stack, service: str) -> Manifest:
    """The spec of its pods, as the last release has declared it."""
    specs = {
        name_in(manifest): manifest["spec"].get("jobTemplate", manifest)
        for entry in stack.backend.state()["resources"]
        if (manifest := entry.get("inputs") or {}).get("kind") in WORKLOADS
        and "Workloads$" in entry["urn"]
        and not entry.get("delete")
    }
    if service in specs:
        return dict(specs[service]["spec"]["template"]["spec"])
    if service in stack.settings.services:
        raise OpsError(f"{service} has not been deployed yet", "ops deploy")
    raise OpsError(f"there is no service {service}", f"take one of {', '.join(sorted(specs))}")


def pod_for(template: Manifest, command: Sequence[str], entrypoint: str = "") -> PodSpec:
    """Return the row's pod without what serves users.

    A sidecar would keep it from ending, and a probe would kill it.
    """
    spec = cast("PodSpec", PodSpec.from_dict(template))
    container = spec.containers[0]
    container.startupProbe = None
    container.readinessProbe = None
    container.livenessProbe = None
    container.lifecycle = None
    container.ports = None
    container.args = verbatim(command)
    if entrypoint:
        container.command = verbatim([entrypoint])
    spec.containers = [container]
    spec.tolerations = None
    spec.topologySpreadConstraints = None
    spec.priorityClassName = SERVING  # No pod of ours has a higher one, so none takes its place.
    return spec
