"""The application's ConfigMaps and Secrets, named by their content (docs/decisions.md)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import pulumi
import pulumi_random as random
from pydantic import SecretStr

from honeydue.application.manifests import CA_FILE, PULL_SECRET, WORKLOADS, encoded, labels
from honeydue.config import variables
from honeydue.config.hashing import content_hash, keyed_hash
from honeydue.kubernetes.namespace import Namespace
from honeydue.kubernetes.objects import KubernetesObject, Secret
from honeydue.registry import Login


@dataclass(frozen=True, kw_only=True)
class ConfigurationArgs:
    """`environment`, `secrets` and `generated` become the pods' environment, key by key; of the
    first each service gets what it reads (variables.ENVIRONMENT), so that no other rolls.

    `generated` are the secrets that the stack makes itself (the password of its Redis). `ca`: the
    database's own CA, as PEM.
    """

    namespace: Namespace
    environment: Mapping[str, str]
    secrets: Mapping[str, SecretStr]
    generated: Mapping[str, pulumi.Output[str]]
    registry: Login
    ca: str | None = None


class Configuration(pulumi.ComponentResource):
    """`honeydue-config-<service>-<hash>`, `honeydue-secrets-<hash>` and the pull secret.

    Those named by content are immutable. New content is a new name, made before the Deployments
    that read it roll, and the roll is Kubernetes' own: nobody has to remember `kubectl rollout
    restart`.
    """

    configs: Mapping[str, pulumi.Output[str]]
    """Service → name of its ConfigMap."""
    ca: pulumi.Output[str] | None = None
    """Name of the ConfigMap with the database's CA."""
    secrets: pulumi.Output[str]
    """Name of the Secret. Unknown in the very first preview, when its key does not exist yet."""

    def __init__(
        self, name: str, args: ConfigurationArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Configuration", name, None, opts)
        secret_values: dict[str, pulumi.Input[str]] = {
            key: value.get_secret_value() for key, value in args.secrets.items()
        }
        secret_values |= args.generated
        in_namespace = pulumi.ResourceOptions(
            parent=self,
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=args.namespace.resource,
        )
        kept = pulumi.ResourceOptions.merge(
            in_namespace,
            pulumi.ResourceOptions(
                # Earlier revisions' ReplicaSets still name it: `kubectl rollout undo` must find it.
                retain_on_delete=True,
            ),
        )
        self.configs = {
            workload.name: _config_map(
                f"{name}-config-{workload.name}",
                f"honeydue-config-{workload.name}",
                variables.environment_of(workload.name, args.environment),
                args.namespace,
                kept,
            )
            for workload in WORKLOADS
        }
        if args.ca:
            # Not in those above: `python -m ops rollback` writes the env file from them.
            self.ca = _config_map(
                f"{name}-config-database",
                "honeydue-config-database",
                {CA_FILE: args.ca},
                args.namespace,
                kept,
            )
        # The key is random and stays in the state, encrypted. Losing it costs one rollout.
        key = random.RandomPassword(
            f"{name}-name-key",
            length=48,
            special=False,
            opts=pulumi.ResourceOptions(parent=self),
        )
        everything: pulumi.Output[dict[str, str]] = pulumi.Output.all(**secret_values)
        plain: pulumi.Output[dict[str, str]] = pulumi.Output.secret(everything)
        digest = pulumi.Output.all(plain, key.result).apply(lambda pair: keyed_hash(*pair))
        secrets = Secret(
            f"{name}-secrets",
            metadata={
                # Forty bits of an HMAC say nothing about what was hashed, and a name that is marked
                # secret would hide every Deployment's diff.
                "name": pulumi.Output.unsecret(pulumi.Output.concat("honeydue-secrets-", digest)),
                "namespace": args.namespace.namespace,
                "labels": labels("configuration"),
            },
            immutable=True,
            type="Opaque",
            data=plain.apply(lambda all_: {k: encoded(v) for k, v in all_.items()}),
            opts=kept,
        )
        # Its name is fixed and its content is not: a rotated token must reach the pods of every
        # revision without rolling one of them (the provider has `enable_secret_mutable` for it).
        Secret(
            f"{name}-pull",
            metadata={
                "name": PULL_SECRET,
                "namespace": args.namespace.namespace,
                "labels": labels("configuration"),
            },
            type="kubernetes.io/dockerconfigjson",
            data={".dockerconfigjson": pulumi.Output.secret(encoded(args.registry.docker_config))},
            opts=in_namespace,
        )
        self.secrets = secrets.metadata.apply(lambda made: str(made["name"]))
        self.register_outputs({"configs": self.configs, "secrets": self.secrets})


def _config_map(
    name: str,
    prefix: str,
    data: Mapping[str, str],
    namespace: Namespace,
    opts: pulumi.ResourceOptions,
) -> pulumi.Output[str]:
    made = KubernetesObject(
        "core/v1:ConfigMap",
        name,
        metadata={
            "name": f"{prefix}-{content_hash(data)}",
            "namespace": namespace.namespace,
            "labels": labels("configuration"),
        },
        immutable=True,
        data=data,
        opts=opts,
    )
    return made.metadata.apply(lambda metadata: str(metadata["name"]))
