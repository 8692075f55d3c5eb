"""Keeps the operator's `import_` from deleting the resource that it imports.

Pulumi compares the ID to import with the state's as texts. Cloudflare imports a record by
`ZONE/ID`, and stores `ID`. So Pulumi would take a record that it manages for another, import it,
and then delete "the original". It would do the same if the state had that record under an earlier
name.
"""

import json
from copy import copy

import pulumi

from honeydue.advice import Step
from honeydue.clients.pulumi.internals import Amendment, Declaration, amend_all
from honeydue.clients.pulumi.state import Entry, State, describe, is_operator_resource
from honeydue.errors import OpsError
from honeydue.release.run.resources import Resources


def skip_finished(resources: Resources, previous: State) -> None:
    """Drop `import_` from each resource that is in the state with that ID.

    The declaration raises OpsError if another resource has that ID, or imports it too.
    """
    importers: dict[tuple[str, str], str] = {}

    def amend(args: Declaration) -> Amendment | None:
        if args.resource not in resources.own or not args.opts.import_:
            return None
        first = importers.setdefault((args.type_, args.opts.import_), args.name)
        if first != args.name:
            what = f"your own resources {first} and {args.name} both import {args.opts.import_}"
            raise OpsError(what, "correct the ID in one `import_`")

        entries = [*previous.resources, *previous.replaced, *previous.ignored]
        holders = [entry["urn"] for entry in entries if _is_imported_by(args, entry)]
        if not holders:
            return None
        ending = f"::{_qualify_type(args, resources)}::{args.name}"
        if not any(urn.endswith(ending) or has_alias(args, urn) for urn in holders):
            raise _explain_second_name(args, holders[0])
        options = copy(args.opts)
        options.import_ = None
        return Amendment(args.props, options)

    amend_all(amend)


def _is_imported_by(args: Declaration, entry: Entry) -> bool:
    """Return True if the state manages what this declaration imports. `Resource.get` only reads."""
    wanted = args.opts.import_ or ""
    if entry["type"] != args.type_ or entry.get("external"):
        return False
    is_in_that_zone = entry["inputs"].get("zoneId", "") in wanted  # Every zone has a setting `ssl`.
    return is_in_that_zone and entry.get("id") in (wanted, wanted.rpartition("/")[2])


def _qualify_type(args: Declaration, resources: Resources) -> str:
    """Return the resource's type after those of its parents, as its URN will have them."""
    parent = resources.own.get(args.opts.parent) if args.opts.parent else None
    return f"{_qualify_type(parent, resources)}${args.type_}" if parent else args.type_


def has_alias(args: Declaration, urn: str) -> bool:
    """Return True if one of the resource's `aliases` is this URN, or has its type and name."""
    for alias in args.opts.aliases or ():
        if isinstance(alias, pulumi.Alias):
            type_ = alias.type_ if isinstance(alias.type_, str) else args.type_
            name = alias.name if isinstance(alias.name, str) else args.name
            if urn.endswith(f"{type_}::{name}"):
                return True
        elif alias == urn:
            return True
    return False


def _explain_second_name(args: Declaration, holder: str) -> OpsError:
    what = (
        f"your own resource {args.name} imports {args.opts.import_}, which Pulumi already manages "
        f"as {describe(holder)}. Deleting either would delete both"
    )
    if not is_operator_resource(holder):
        return OpsError(what, "that resource is a part of production, so import another")
    return OpsError(
        what,
        Step("if you have renamed it, add beside its `import_`", f"aliases=[{json.dumps(holder)}]"),
        "otherwise, correct the ID",
    )
