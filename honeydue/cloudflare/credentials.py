"""Keeps the shell's own credentials for Cloudflare away from this stack's zone."""

from __future__ import annotations

import os
from typing import Any, Final

import pulumi

from honeydue.errors import OpsError

OTHER_CREDENTIALS: Final = (
    "CLOUDFLARE_API_KEY",
    "CLOUDFLARE_EMAIL",
    "CLOUDFLARE_API_USER_SERVICE_KEY",
)
"""The plugin sends these variables of the shell beside our token. No input switches that off."""


def refuse_other_credentials(
    args: pulumi.ResourceTransformationArgs,
) -> pulumi.ResourceTransformationResult | None:
    """Let no resource at Cloudflare change while the shell has such a variable."""
    names = " ".join(name for name in OTHER_CREDENTIALS if name in os.environ)
    if not names or not args.type_.startswith("cloudflare:"):
        return None

    def refuse(_: pulumi.ResourceHookArgs) -> None:
        raise OpsError(f"Pulumi would send {names} of this shell to Cloudflare", f"unset {names}")

    options = pulumi.ResourceHookOptions(on_dry_run=True)
    hooks: Any = [pulumi.ResourceHook(f"{args.name}-credentials", refuse, options)]
    args.opts.hooks = pulumi.ResourceHookBinding(before_create=hooks, before_update=hooks)
    return pulumi.ResourceTransformationResult(args.props, args.opts)
