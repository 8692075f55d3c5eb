"""The provider of every resource at Hetzner."""

import pulumi
import pulumi_hcloud as hcloud
from pydantic import SecretStr


def hetzner_provider(
    token: SecretStr, opts: pulumi.ResourceOptions | None = None
) -> hcloud.Provider:
    """The state holds the token encrypted. HCLOUD_ENDPOINT points it at another server."""
    return hcloud.Provider(
        "hcloud", token=pulumi.Output.secret(token.get_secret_value()), opts=opts
    )
