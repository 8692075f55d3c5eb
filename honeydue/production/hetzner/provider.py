"""The Pulumi provider for all Hetzner resources."""

import pulumi
import pulumi_hcloud as hcloud
from pydantic import SecretStr


def hetzner_provider(
    token: SecretStr, opts: pulumi.ResourceOptions | None = None
) -> hcloud.Provider:
    """Create the provider, with the token as a secret. HCLOUD_ENDPOINT overrides the API URL."""
    return hcloud.Provider(
        "hcloud", token=pulumi.Output.secret(token.get_secret_value()), opts=opts
    )
