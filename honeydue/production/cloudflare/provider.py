"""The provider for Cloudflare."""

from __future__ import annotations

import pulumi
import pulumi_cloudflare as cloudflare
from pydantic import SecretStr


def cloudflare_provider(
    token: SecretStr, opts: pulumi.ResourceOptions | None = None
) -> cloudflare.Provider:
    """Create the provider, with the token as a secret. CLOUDFLARE_BASE_URL overrides the URL."""
    return cloudflare.Provider(
        "cloudflare", api_token=pulumi.Output.secret(token.get_secret_value()), opts=opts
    )
