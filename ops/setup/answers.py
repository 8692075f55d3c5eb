"""Finds the value of one setting, or asks for it. A token is checked at its vendor."""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal

from pydantic import TypeAdapter, ValidationError

from honeydue.clients import processes, registry
from honeydue.clients.cloudflare import TOKENS, Cloudflare, is_ours
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.objects import filled
from honeydue.config import services, validators
from honeydue.config.cluster import HcloudToken
from honeydue.config.dns import CloudflareToken
from honeydue.config.preset import Variable
from honeydue.config.validators import Check
from honeydue.errors import RefusedError, UnreachableError
from ops.pulumi.stack import Stack
from ops.terminal import ask, choose
from ops.vendors import firewall, tokens


def rule(kind: Any) -> Check:
    """The program's own check of a setting."""

    def check(value: str) -> str:
        try:
            TypeAdapter(kind).validate_python(value)
        except ValidationError as error:
            cause = error.errors()[0]["msg"].removeprefix("Value error, ")
        else:
            return value
        raise ValueError(cause)

    return check


def hetzner_token() -> str:
    """Asks for it, and checks at Hetzner that it may write."""

    def check(token: str) -> str:
        rule(HcloudToken)(token)
        try:
            Hetzner(token).require_write_access()
        except RefusedError as error:
            if error.code == "unauthorized":
                raise ValueError("is no token that Hetzner knows") from None
            if error.code == "token_readonly":
                raise ValueError("may only read: create one with Read & Write") from None
            raise
        return token

    question = (
        "Hetzner's API token, with Read & Write\n"
        "https://console.hetzner.cloud: your project, Security, API tokens"
    )
    return ask(question, check, hidden=True)


def cloudflare_token() -> str:
    """Asks for it, and checks each of its permissions at Cloudflare."""

    def check(token: str) -> str:
        rule(CloudflareToken)(token)
        try:
            zones = Cloudflare(token).zones()
        except RefusedError:
            raise ValueError("is no token that Cloudflare knows") from None
        if not zones:
            raise ValueError("opens no zone: it needs Zone Read, and your zone")
        cloudflare = Cloudflare(token, next(iter(zones.values())))
        if lacking := cloudflare.missing_permissions():
            raise ValueError(f"lacks the permission {', '.join(lacking)}")
        return token

    question = (
        f"Cloudflare's API token for your zone, with Zone Read, {', '.join(tokens.PERMISSIONS)}\n"
        f"{TOKENS}: Create Token, Custom token"
    )
    return ask(question, check, hidden=True)


def zone_id(stack: Stack) -> str:
    """Asks for the domain if there is a choice, and writes that and its TLS mode."""
    known = stack.settings
    zones = Cloudflare(known.cloudflare_token).zones()
    domain = choose("Which domain is yours?", zones, known.zone)
    stack.settings.set("honeydue:dns.zone", domain)
    print(f"  honeydue:dns.zone  {domain}")
    keep_encryption(stack, zones[domain])
    return zones[domain]


def registry_token(stack: Stack, right: Literal["read", "write"]) -> str:
    """Asks for a token, and checks its rights if the registry answers."""
    place = stack.settings.get("docker:registryAuth[0]")
    namespace = stack.settings.registry_namespace or place["username"]
    row = next((row.name for row in services.built(stack.settings.services)), "")
    image = f"{namespace}/{stack.settings.cluster_name}-{row}".rstrip("-")
    verb = "push" if right == "write" else "pull"
    doubted = set()

    def check(token: str) -> str:
        validators.secret(token)
        credentials = registry.Credentials(place["address"], place["username"], token)
        has_the_right = registry.may(credentials, image, right)
        if has_the_right is None:
            print(f"  {place['address']} does not answer, so this token is not checked.")
        elif not has_the_right:
            raise ValueError(f"may not {verb} {image}, or {place['address']} does not know it")
        elif right == "read" and token not in doubted and registry.may(credentials, image, "write"):
            doubted.add(token)
            raise ValueError("may also write. If the registry has no other kind, give it again")
        return token

    who = "builds" if right == "write" else "the nodes"
    question = (
        f"A token of {place['username']} at {place['address']} that may {verb}, for {who}\n"
        f"Gitea and GitHub call that {right}:package"
    )
    return ask(question, check, hidden=True)


def plain(variable: Variable) -> str:
    question = f"{variable.name}: {variable.meaning}, such as {variable.example}"
    return ask(question, variable.check)


def secret(variable: Variable) -> str:
    """Generates it, reads it from a file, or asks for it, as its `source` says."""
    if variable.source.endswith("|"):
        return secrets.token_urlsafe(48)
    question = f"{variable.name}: {variable.meaning}"
    if variable.source:
        return ask(f"{question}; the name of the file", _content(variable.check))
    return ask(question, variable.check, hidden=True)


def _content(check: Check) -> Check:
    """The answer is a file's name, and its content counts."""

    def read_and_check(name: str) -> str:
        try:
            return check(Path(name).expanduser().read_text().strip())
        except (OSError, UnicodeDecodeError):
            raise ValueError("is no file that can be read") from None

    return read_and_check


# Values that can be found. Only if that fails, it asks


def own_address() -> str:
    """This machine's public IPv4 address. The API servers are reached by IPv4."""

    def check(address: str) -> str:
        return str(validators.operator_network(address if "/" in address else f"{address}/32"))

    try:
        return check(firewall.own_address())
    except (UnreachableError, ValueError):
        return ask("Your public IPv4 address, as https://ifconfig.me/ip shows it", check)


def ssh_key(stack: Stack) -> str:
    """Yours, unless the Hetzner project has it already: it takes no key twice. Then a new one."""
    keys = stack.settings.hetzner().ssh_keys()
    cluster = stack.settings.cluster_name
    own = f"{cluster}-operator"
    in_use = {filled(key.public_key).split()[1] for key in keys if key.name != own}
    check = _content(validators.ssh_public_key)
    public_key = ""
    for name in ("id_ed25519", "id_ecdsa", "id_rsa", cluster):
        with suppress(ValueError):
            public_key = check(f"~/.ssh/{name}.pub")
            if public_key.split()[1] not in in_use:
                return public_key
    if public_key:
        new = Path.home() / ".ssh" / cluster
        options = ("-q", "-t", "ed25519", "-N", "", "-C", cluster, "-f", str(new))
        processes.run("ssh-keygen", *options, stdin="").check_returncode()
        print(f"  Hetzner has your other ssh key already, so this is a new one: {new}")
        return check(f"{new}.pub")
    question = "The file of your public ssh key; `ssh-keygen -t ed25519` makes one"
    return ask(question, check, "~/.ssh/id_ed25519.pub")


def checkout(folder: Path, builds: Sequence[services.Build]) -> str:
    """Relative to `folder`: usually it is beside this repository."""

    def check(path: str) -> str:
        for build in builds:
            file = folder / path / build.context / build.dockerfile
            if not (folder / path / ".git").exists() or not file.is_file():
                raise ValueError(f"is no git checkout with a {build.dockerfile}")
            stages = re.findall(r"(?i)\sAS\s+(\S+)", file.read_text())
            if build.target and build.target not in stages:
                raise ValueError(f"has no target {build.target} in its {build.dockerfile}")
        return path

    # Without a target, any repository would fit.
    for file in sorted(folder.parent.glob("*/Dockerfile")) if any(b.target for b in builds) else ():
        with suppress(ValueError):
            return check(os.path.relpath(file.parent, folder))
    return ask("The application's checkout, such as ../honeyDueAPI-go", check)


def keep_encryption(stack: Stack, zone_id: str) -> None:
    """The zone keeps its mode when other servers are behind it."""
    cloudflare = Cloudflare(stack.settings.cloudflare_token, zone_id)
    others = [record for record in cloudflare.records() if record.proxied and not is_ours(record)]
    if others or stack.settings.get("honeydue:dns.manageZone") is False:
        stack.settings.set("honeydue:dns.ssl", cloudflare.setting("ssl").replace("off", "flexible"))
