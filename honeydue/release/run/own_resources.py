"""Keeps the operator's own resources from affecting a deploy: docs/advanced/extras.md.

Only plain Pulumi declares them, and `ops` excludes those that are in the state.
"""

from collections.abc import Iterator

import pulumi

from honeydue.advice import Step
from honeydue.clients.pulumi.internals import Amendment, Declaration, amend_all
from honeydue.clients.pulumi.state import EXTRAS_PAGE, OWN_LIST, PROVIDERS, State, describe
from honeydue.release.planning.dangers import Danger, DangerKind
from honeydue.release.run.resources import Resources, has_urn_in


def hold_back(resources: Resources) -> None:
    """Make each of the operator's resources wait until the deploy has succeeded.

    This does not depend on the options that the operator passes, so none can fail a deploy.
    """

    def wait_for_the_deploy(args: Declaration) -> Amendment | None:
        if args.resource not in resources.own or args.type_ == OWN_LIST:
            return None
        return Amendment(args.props, args.opts.merge(resources.stages.hold_until_the_end()))

    amend_all(wait_for_the_deploy)


def save_list(resources: Resources) -> None:
    """Store which resources the operator has declared, for `State.missing_own_resources`."""
    declared = [
        f"{args.type_}::{args.name}"
        for resource, args in resources.own.items()
        if isinstance(resource, pulumi.CustomResource)
    ]
    if declared:
        component = pulumi.ComponentResource(OWN_LIST, "own-resources")
        component.register_outputs({"declared": sorted(declared)})


def find_dropped(resources: Resources, previous: State) -> Iterator[Danger]:
    """Yield a danger for each of the operator's resources that is no longer declared."""
    resources.wait_for_value(None)  # The event loop responds once `__main__.py` has run to its end.
    declared = list(resources.own.values())
    # A provider's component, such as a Helm chart, declares its children outside this program.
    opaque = [
        f"{args.type_}$"
        for args in declared
        if type(args.resource).__module__.startswith("pulumi_")
    ]
    for urn in previous.operator_urns:
        types = urn.split("::")[2]
        if types.startswith((PROVIDERS, OWN_LIST)) or any(parent in types for parent in opaque):
            continue
        if not any(has_urn_in(args, [urn]) for args in declared):
            text = f"your own {describe(urn)} will be deleted, because no code declares it"
            yield Danger(DangerKind.DELETED_RESOURCE, text, Step("to keep it", EXTRAS_PAGE))
