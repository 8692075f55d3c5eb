"""Declares the Redis that services use as a cache and queue.

A new pod copies all keys from the old one (redis.sh), and data survives a container restart. If its
node is lost, the next pod copies them from the standby, a replica on another node.
"""

import pulumi
import pulumi_random as random
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.core import v1 as core

from honeydue.config.hashing import content_hash
from honeydue.config.models.services import REDIS_STANDBY
from honeydue.production.application.annotations import SKIP_AWAIT, After, workload_annotations
from honeydue.production.application.args import ApplicationArgs
from honeydue.production.application.redis.manifests import (
    REDIS,
    discovery_services,
    redis_deployment,
    redis_files,
    redis_service,
)
from honeydue.production.kubernetes.manifests import encode_base64, metadata, name_of
from honeydue.production.kubernetes.namespace import Namespace
from honeydue.production.stages import Stage


class Redis(pulumi.ComponentResource):
    """The Redis Deployment with its standby, Services, configuration and password."""

    secrets: dict[str, pulumi.Output[str]]
    """The variables for Redis's clients: REDIS_URL, with the password, and REDIS_PASSWORD."""

    def __init__(
        self,
        name: str,
        namespace: Namespace,
        args: ApplicationArgs,
        opts: pulumi.ResourceOptions,
        *,
        after: After,
    ) -> None:
        super().__init__("honeydue:kubernetes:Redis", name, None, opts)
        settings = args.settings
        password = random.RandomPassword(
            f"{name}-password",
            length=40,
            special=False,  # it is written unquoted into a URL and redis.conf
            opts=pulumi.ResourceOptions(parent=self),
        ).result
        child = namespace.inside(self)
        conf = redis_files(settings.redis, monitored=bool(settings.alerts))
        config = core.ConfigMap(
            f"{name}-config",
            metadata=metadata(
                f"honeydue-redis-config-{content_hash(conf)}", namespace.namespace, REDIS.name
            ),
            immutable=True,
            data=conf,
            # Reverting a failed update reuses the old name, which Pulumi would then delete.
            opts=child.merge(pulumi.ResourceOptions(retain_on_delete=True)),
        )
        # This hash needs no HMAC key: a password of 40 random characters cannot be guessed from ten
        # hex digits.
        digest = password.apply(lambda text: content_hash({"password": encode_base64(text)}))
        secret_name = pulumi.Output.unsecret(pulumi.Output.concat("honeydue-redis-", digest))
        secret = core.Secret(
            f"{name}-secret",
            metadata=metadata(secret_name, namespace.namespace, REDIS.name),
            immutable=True,
            type="Opaque",
            data={"password": password.apply(encode_base64)},
            opts=child,
        )
        discovery = [
            core.Service(
                f"{name}-{title.removeprefix('redis-')}",
                metadata={
                    **metadata(title, namespace.namespace, REDIS.name),
                    "annotations": SKIP_AWAIT,
                },
                spec=service,
                opts=child,
            )
            for title, service in discovery_services().items()
        ]
        meta = metadata(REDIS.name, namespace.namespace, REDIS.name)
        spec = redis_deployment(settings.redis, config=name_of(config), secret=name_of(secret))
        held = child.merge(args.stages.hold(Stage.WORKLOAD, REDIS.name))
        server = apps.Deployment(
            f"{name}-server",
            metadata={**meta, "annotations": workload_annotations(spec, replicas=1)},
            spec=spec,
            # The Namespace component includes the pod's PriorityClass.
            opts=held.merge(pulumi.ResourceOptions(depends_on=[namespace, *discovery, *after])),
        )
        held = child.merge(args.stages.hold(Stage.PREREQUISITES))
        serving = core.Service(
            f"{name}-service",
            metadata={**meta, "annotations": SKIP_AWAIT},
            spec=redis_service(),
            opts=held.merge(pulumi.ResourceOptions(depends_on=[server])),
        )
        if settings.has_redis_standby:  # No update waits for it: a lost node can leave it pending.
            meta = metadata(REDIS_STANDBY, namespace.namespace, REDIS_STANDBY)
            spec = redis_deployment(
                settings.redis, config=name_of(config), secret=name_of(secret), is_standby=True
            )
            apps.Deployment(
                f"{name}-standby",
                metadata={**meta, "annotations": workload_annotations(spec, replicas=1)},
                spec=spec,
                opts=child.merge(pulumi.ResourceOptions(depends_on=[serving])),
            )
        url = pulumi.Output.concat("redis://:", password, f"@{REDIS.name}:{REDIS.port}/0")
        self.secrets = {"REDIS_URL": url, "REDIS_PASSWORD": password}
        self.register_outputs({})
