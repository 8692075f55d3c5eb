"""Cloudflare's resources, declared with the names of its API.

`import pulumi_cloudflare` runs 780 modules and 12 MB of types before the first resource is
declared, which takes 2 s of every preview (docs/decisions.md). A test checks that both send the
same request. The package stays in requirements.txt for its plugin.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from importlib.metadata import version
from typing import Any, Final

import pulumi
from pydantic import SecretStr
from pydantic.alias_generators import to_camel

from honeydue.errors import OpsError

VERSION: Final = version("pulumi-cloudflare")
"""The engine chooses the plugin by this version, and by the first word of the type."""
OTHER_CREDENTIALS: Final = (
    "CLOUDFLARE_API_KEY",
    "CLOUDFLARE_EMAIL",
    "CLOUDFLARE_API_USER_SERVICE_KEY",
)
"""The plugin sends these variables of the shell beside our token. No input switches that off."""


class CloudflareProvider(pulumi.ProviderResource):
    """The state holds the token encrypted. CLOUDFLARE_BASE_URL points it at another server."""

    def __init__(self, name: str, token: SecretStr) -> None:
        api_token = pulumi.Output.secret(token.get_secret_value())
        secrets = ["apiKey", "apiToken", "apiUserServiceKey"]
        options = pulumi.ResourceOptions(version=VERSION, additional_secret_outputs=secrets)
        super().__init__("cloudflare", name, {"apiToken": api_token}, options)


class CloudflareResource(pulumi.CustomResource):
    """`type_`: `DnsRecord`. An input that is None is an output: it becomes an attribute."""

    certificate: pulumi.Output[str]
    """PEM, of an OriginCaCertificate."""

    def __init__(
        self, type_: str, name: str, /, *, opts: pulumi.ResourceOptions, **inputs: Any
    ) -> None:
        opts = pulumi.ResourceOptions.merge(pulumi.ResourceOptions(version=VERSION), opts)
        if os.environ.keys() & OTHER_CREDENTIALS:
            options = pulumi.ResourceHookOptions(on_dry_run=True)
            hook: Any = [
                pulumi.ResourceHook(f"{name}-credentials", _refuse_other_credentials, options)
            ]
            opts.hooks = pulumi.ResourceHookBinding(before_create=hook, before_update=hook)
        module = type_[0].lower() + type_[1:]
        super().__init__(f"cloudflare:index/{module}:{type_}", name, _camel(inputs), opts)


def _refuse_other_credentials(_: pulumi.ResourceHookArgs) -> None:
    names = " ".join(name for name in OTHER_CREDENTIALS if name in os.environ)
    raise OpsError(f"Pulumi would send {names} of this shell to Cloudflare", f"unset {names}")


def _camel(value: Any) -> Any:
    """Names as they go over the wire: `zone_id` becomes `zoneId`."""
    if isinstance(value, Mapping):
        return {to_camel(name): _camel(item) for name, item in value.items()}
    return [_camel(item) for item in value] if isinstance(value, list) else value
