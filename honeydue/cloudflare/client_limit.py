"""Hands the rate limiting rule of version 3.2 over to the operator, so that no run deletes it."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from typing import Final

from honeydue import suggest
from honeydue.clients.pulumi.state import Entry
from honeydue.config.changes import Config, value
from honeydue.errors import OpsError

SETTING: Final = "honeydue:dns.clientLimit"
_RULESET: Final = "honeydue:cloudflare:Guard$cloudflare:index/ruleset:Ruleset::edge-client-limit"


def require_removed(resources: Iterable[Entry], file: Config) -> None:
    """Raise OpsError while Pulumi's state has the rule, or the stack file has its setting."""
    # The heartbeat's objects depend on the rule. They keep running, and the next run adopts them.
    commands = [
        suggest.pulumi(f"state delete --yes --target-dependents {shlex.quote(entry['urn'])}")
        for entry in resources
        if entry["urn"].endswith(_RULESET)
    ]
    if value(file, SETTING) is not None:
        commands.append(suggest.pulumi(f"config rm --path {SETTING}"))
    if commands:
        raise OpsError(
            f"{SETTING} is no longer supported. The fix keeps any rule at Cloudflare, where you "
            "can edit it in the dashboard. Afterwards, rerun the command",
            " && ".join(commands),
        )
