"""Exports the stack's outputs, including the last release that succeeded.

The SDK registers all outputs together, once the last one is known, and `release` is known only
after the deploy. A failed or interrupted run would then save none, although `ops` needs the
kubeconfig to diagnose it. So a run registers them up to three times, and Pulumi keeps the last:

    before the deploy    with the earlier release
    after its success    with the new one, even if the operator's own resources then fail
    at the end           the SDK's own registration, which adds the operator's exports
"""

import pulumi

from honeydue.clients.pulumi.internals import register_stack_outputs
from honeydue.release.history.history import History


class StackOutputs:
    """The program's outputs. Pulumi prints them below any error, so each takes one line."""

    def __init__(self) -> None:
        self._values: dict[str, pulumi.Input[str]] = {}
        # The SDK awaits the outputs in this order, and ends the program if one fails. `release`
        # comes first, so that an error in an output of the operator cannot stop the deploy halfway.
        pulumi.export("release", None)

    def export(self, name: str, value: pulumi.Input[str]) -> None:
        self._values[name] = value
        pulumi.export(name, value)

    def export_release(self, history: pulumi.Input[History]) -> None:
        """Export `release` and `urls`, from the history as it will be at the end of the run."""
        known: pulumi.Output[History] = pulumi.Output.from_input(history)
        pulumi.export("release", known.apply(_describe_release))
        pulumi.export("urls", known.apply(_list_urls))

    async def save(self, history: History) -> None:
        """Register the outputs as soon as they are known, with this history's deployed release."""
        release = {"release": _describe_release(history), "urls": _list_urls(history)}
        await register_stack_outputs(self._values | release)


def _describe_release(history: History) -> str:
    return str(history.deployed or "none")


def _list_urls(history: History) -> str:
    hosts = history.deployed_release.hosts if history.deployed_release else ()
    return " ".join(f"https://{host}" for host in sorted(hosts))
