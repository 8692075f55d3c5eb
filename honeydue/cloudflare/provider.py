"""The provider for Cloudflare."""

from __future__ import annotations

import pulumi
import pulumi_cloudflare as cloudflare
from pydantic import SecretStr


def cloudflare_provider(
    token: SecretStr, opts: pulumi.ResourceOptions | None = None
) -> cloudflare.Provider:
    """The state holds the token encrypted. CLOUDFLARE_BASE_URL points it at another server."""
    return cloudflare.Provider(
        "cloudflare", api_token=pulumi.Output.secret(token.get_secret_value()), opts=opts
    )
