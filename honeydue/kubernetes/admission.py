"""Makes the cluster refuse every image that this program does not name."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import pulumi
from pulumi_kubernetes.admissionregistration import v1 as admission

from honeydue.kubernetes.admission_policy import binding, policy

# An API server takes up a changed policy at its next look, once a second (policyRefreshInterval in
# k8s.io/apiserver, admission/plugin/policy/generic/policy_source.go), and learns of it by a watch.
SETTLE_SECONDS: Final = 5.0


@dataclass(frozen=True, kw_only=True)
class AdmissionArgs:
    prefix: str
    """What the names of the built images begin with. Empty when nothing is built."""
    others: Sequence[str]
    """The other images of the table, by their exact names."""


class Admission(pulumi.ComponentResource):
    """A ValidatingAdmissionPolicy with its binding (docs/decisions.md).

    Whatever makes pods comes after it: another registry must be allowed before a Deployment asks
    for it. Their name never changes, so a change is an update in place, without a moment in which
    nothing is enforced. They are not retained, since a policy that outlives the program would
    refuse its successor's images.

    Pulumi waits for neither. A new policy may start a second late. That is harmless: it allows what
    comes next.
    """

    def __init__(
        self, name: str, args: AdmissionArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Admission", name, None, opts)
        settled = pulumi.ResourceHook(f"{name}-settled", settle)
        rule = admission.ValidatingAdmissionPolicy(
            f"{name}-pods",
            **policy(args.prefix, args.others),
            opts=pulumi.ResourceOptions(
                parent=self,
                # `create` too: a policy of a restored snapshot is taken over (upsert).
                hooks=pulumi.ResourceHookBinding(after_create=[settled], after_update=[settled]),
            ),
        )
        admission.ValidatingAdmissionPolicyBinding(
            f"{name}-pods-binding",
            **binding(),
            opts=pulumi.ResourceOptions(parent=self, depends_on=[rule]),
        )
        self.register_outputs({})


async def settle(args: pulumi.ResourceHookArgs) -> None:
    """Waits until the change is in force: for a second the API server still has the policy before
    it, which would refuse the very image that this `up` brings. A policy's first generation has
    none before it."""
    metadata = (args.new_outputs or {}).get("metadata") or {}
    if metadata.get("generation") != 1:
        await asyncio.sleep(SETTLE_SECONDS)
