"""The settings of a second stack, which `init --stack staging` makes from production's."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from honeydue.config import go_yaml, services, stacks
from honeydue.config.base import INHERITED
from honeydue.config.changes import ENVIRONMENT, RELEASE, SECRETS, SERVICES, Config, value
from honeydue.config.variables import SECRETS as KNOWN_SECRETS
from honeydue.errors import OpsError
from ops.pulumi.changes import K3S, READING_TOKEN, WRITING_TOKEN, table_of
from ops.pulumi.stack import Stack

_COPIED: Final = (
    *(SERVICES, "honeydue:operator", "honeydue:dns", RELEASE, "honeydue:app"),
    *(ENVIRONMENT, "honeydue:registry", "docker:registryAuth", K3S),
)
# Variables that lead to production's data. A second stack has its own.
_NOT_COPIED: Final = (
    *("POSTGRES_DB", "POSTGRES_PASSWORD", "SECRET_KEY"),
    *("B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY"),
    *("ALLOWED_HOSTS", "CORS_ALLOWED_ORIGINS", "BASE_URL", "NEXT_PUBLIC_API_URL"),
)
_DATA: Final = frozenset({"POSTGRES_DB", "B2_BUCKET_NAME"})  # also in a row


def begin(stack: Stack) -> Mapping[str, str]:
    """Writes its settings. Returns the secrets that it shares with production, by their paths."""
    production = Stack(stacks.PRODUCTION, stack.folder)
    if not stack.file.exists():
        text = go_yaml.dump({"config": _settings(stack.name, production.config())})
        stack.file.write_text(
            f"# Beside production. Pulumi.prod.yaml explains the settings.\n{text}"
        )
        print(f"{stack.name} gets one node, and one pod of each service.")
    try:
        config = production.config(secrets=True)
    except OpsError:  # it has another passphrase
        return {}
    # An unknown secret, such as DATABASE_URL, may lead to production's data.
    known = {secret.name for secret in KNOWN_SECRETS}
    if unknown := sorted((config.get(SECRETS) or {}).keys() - known):
        print(f"Not copied from {SECRETS} of production: {', '.join(unknown)}")
    paths = ["honeydue:cloudflareToken", "honeydue:inherited", WRITING_TOKEN, READING_TOKEN]
    paths += [f"{SECRETS}.{name}" for name in sorted(known) if name not in _NOT_COPIED]
    return {path: str(shared) for path in paths if (shared := value(config, path))}


def _settings(stack: str, production: Config) -> dict[str, Any]:
    """With one node. All names follow from the stack's name."""
    copied = _without_secrets({name: production[name] for name in _COPIED if production.get(name)})
    for setting, names in (
        ("honeydue:operator", ("sshPublicKey",)),
        (ENVIRONMENT, _NOT_COPIED),
        ("honeydue:dns", ("suffix", "clientLimit")),  # a zone has one limit
    ):
        for name in names:
            copied.get(setting, {}).pop(name, None)
    if copied.get(RELEASE) == INHERITED:  # only production has those images
        del copied[RELEASE]
    dns = copied["honeydue:dns"]
    zone, table = dns["zone"], table_of(production)
    for name, row in copied.get(SERVICES, {}).items():
        pre_deploy_job = row.get("preDeploy")
        for own in (row, pre_deploy_job if isinstance(pre_deploy_job, dict) else {}):
            for variable in _DATA & (own.get("environment") or {}).keys():
                print(f"{variable} of {name} leads to production's data, and is not copied.")
                del own["environment"][variable]
        if row.get("replicas"):
            del row["replicas"]
        if row.get("hosts"):
            row["hosts"] = [_short(entry, zone) for entry in table[name].hosts]
    protected = [
        stacks.host(entry, zone, value(production, "honeydue:dns.suffix") or "")
        for entry in dns.get("adminHosts", ())
    ]
    if protected:
        dns["adminHosts"] = [_short(entry, zone) for entry in protected]
    hosts = {
        host: stacks.host(_short(host, zone), zone, stacks.suffix(stack))
        for host in services.hosts(table.values())
    }
    for setting in copied.keys() & {SERVICES, ENVIRONMENT}:
        copied[setting] = _with_own_hosts(copied[setting], hosts)
    return {
        "honeydue:protect": "false",  # so that one command ends it
        "honeydue:cluster": {"nodes": [{"name": f"{stacks.cluster(stack)}-1"}]},
        **copied,
    }


def _short(entry: str, zone: str) -> str:
    """`app.myhoneydue.com/ingest` → `app/ingest`"""
    host, slash, path = entry.partition("/")
    return (host.removesuffix(zone).removesuffix(".") or "@") + slash + path


def _with_own_hosts(section: Any, hosts: Mapping[str, str]) -> Any:
    """A variable or a build argument that names a host of production would send users there. An
    e-mail address stays."""
    if isinstance(section, list):
        return [_with_own_hosts(item, hosts) for item in section]
    if isinstance(section, dict):
        return {key: _with_own_hosts(item, hosts) for key, item in section.items()}
    if isinstance(section, str):
        return re.sub(r"@?[\w.-]+", lambda word: hosts.get(word[0], word[0]), section)
    return section


def _without_secrets(section: Any) -> Any:
    if isinstance(section, list):
        return [_without_secrets(item) for item in section]
    if not isinstance(section, dict):
        return section
    return {
        key: _without_secrets(item)
        for key, item in section.items()
        if not (isinstance(item, dict) and "secure" in item)
    }
