"""Your own resources, in plain Pulumi. See docs/advanced/extras.md."""

import hashlib
import json

import pulumi
import pulumi_cloudflare as cloudflare
import pulumi_kubernetes as kubernetes

BUCKET_ITEM_WRITE = "2efd5506f9c8494dacb1fa10a3e7d5b6"  # Cloudflare's ID for this R2 permission

config, stack = pulumi.Config(), pulumi.get_stack()
production = pulumi.StackReference(f"{pulumi.get_organization()}/honeydue/{stack}")

# Mail records. Your mail provider gives you their values.
if mail_server := config.get("mailServer"):
    zone_id, zone = config.require("zoneId"), config.require("zone")
    cloudflare.DnsRecord(
        "mx", zone_id=zone_id, name=zone, type="MX", content=mail_server, priority=10, ttl=1
    )
    spf = f'"{config.require("spf")}"'
    cloudflare.DnsRecord("spf", zone_id=zone_id, name=zone, type="TXT", content=spf, ttl=1)

# A bucket, and S3 credentials for only that bucket.
if account := config.get("accountId"):
    name = f"honeydue-{stack}-uploads"
    bucket = cloudflare.R2Bucket(
        "uploads",
        account_id=account,
        name=name,
        opts=pulumi.ResourceOptions(protect=True),  # It holds your users' data.
    )
    scope = json.dumps({f"com.cloudflare.edge.r2.bucket.{account}_default_{name}": "*"})
    token = cloudflare.AccountToken(
        "uploads",
        account_id=account,
        name=bucket.name,
        policies=[
            {
                "effect": "allow",
                "permission_groups": [{"id": BUCKET_ITEM_WRITE}],
                "resources": scope,
            }
        ],
    )
    secret_key = token.value.apply(lambda value: hashlib.sha256(value.encode()).hexdigest())
    pulumi.export("accessKey", token.id)
    pulumi.export("secretKey", pulumi.Output.secret(secret_key))

# An object in production's cluster.
cluster = kubernetes.Provider(
    "cluster",
    kubeconfig=production.require_output("adminKubeconfig"),
    cluster_identifier="production",  # Otherwise new keys would replace every object.
)
kubernetes.core.v1.Namespace(
    "tools", metadata={"name": "tools"}, opts=pulumi.ResourceOptions(provider=cluster)
)
