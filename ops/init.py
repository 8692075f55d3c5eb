"""`python -m ops init`: from a fresh clone to a complete `pulumi preview`.

It asks for what only the operator knows, finds the rest, and writes each value into
Pulumi.<stack>.yaml at once. So it can be interrupted and run again: a setting that has a value is
neither asked for nor changed.
"""

from __future__ import annotations

import getpass
import os
import re
import secrets
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Annotated, Any, Final, Literal, NamedTuple

import httpx
import typer
import yaml
from pydantic import TypeAdapter, ValidationError

from honeydue import programs, registry
from honeydue.cloudflare.client import TOKENS, Cloudflare
from honeydue.cloudflare.moving import side_of
from honeydue.config import settings, stacks, validators
from honeydue.config.validators import Check
from honeydue.config.variables import ENVIRONMENT, PUBLIC, SECRETS, Variable, fingerprint
from honeydue.errors import OpsError, RefusedError
from honeydue.hetzner.client import Hetzner
from honeydue.images import build
from ops.cli import Commands, Here
from ops.moving.running import old_cluster
from ops.moving.take_over import TakeOver
from ops.pulumi import passphrase
from ops.pulumi.changes import K3S, MOVE, RELEASE, value
from ops.pulumi.changes import SECRETS as SECRETS_SETTING
from ops.pulumi.failures import PassphraseError
from ops.pulumi.stack import Stack
from ops.release.commits import Checkout
from ops.terminal import ask, choose
from ops.vendors import k3s

MISSING: Final = "CHANGE_ME"
MOVING_IN: Final = "docs/moving-in.md"
_WRITING_TOKEN: Final = "honeydue:registry.token"
_READING_TOKEN: Final = "docker:registryAuth[0].password"
# Each permission that Cloudflare's token needs, and a request that needs it. The writing requests
# send an empty body, which Cloudflare refuses: nothing changes.
PERMISSIONS: Final = {
    "DNS Edit": ("POST", "zones/{zone}/dns_records"),
    "Zone Settings Edit": ("PATCH", "zones/{zone}/settings/ssl"),
    "SSL and Certificates Edit": ("GET", "certificates?zone_id={zone}"),
    "Zone WAF Edit": ("POST", "zones/{zone}/rulesets"),
}
# A second stack takes these settings from production.
_COPIED: Final = (
    *("honeydue:operator", "honeydue:dns", "honeydue:release", "honeydue:app"),
    *("honeydue:environment", "honeydue:registry", "docker:registryAuth", K3S),
)
# Variables that lead to production's data. A second stack has its own.
_NOT_COPIED: Final = (
    *("POSTGRES_DB", "POSTGRES_PASSWORD", "SECRET_KEY"),
    *("B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY"),
    *("ALLOWED_HOSTS", "CORS_ALLOWED_ORIGINS", "BASE_URL", "NEXT_PUBLIC_API_URL"),
)


app = Commands(first=None)  # it makes the stack and the passphrase


@app.add
def init(
    stack: Here,
    *,
    running: Annotated[
        str, typer.Option("--from", metavar="KUBECONFIG", help="The cluster that runs today.")
    ] = "",
) -> None:
    """Set production up: some questions, then a preview. `--stack staging` sets a staging up."""
    shared = _begin_beside_production(stack) if stack.name != stacks.PRODUCTION else {}
    if not shared and "encryptionsalt:" not in stack.file.read_text():
        passphrase.for_a_new_stack()  # a second stack shares production's
    _open(stack)
    _fill(stack, [Question(path, partial(str, shared[path]), secret=True) for path in shared])
    print("Each answer is kept at once: you can stop, and run this again.")
    _fill(stack, _about_the_vendors(stack))
    left_out = take_over(stack, running) if running else []
    _fill(stack, _about_the_rest(stack))

    print("\nNothing is missing. This is what `pulumi up` would do:\n", flush=True)
    stack.preview()
    if left_out:
        print("\nNot taken over from the production that runs:", *left_out, sep="\n    ")
    print(f"\nKeep the settings (git add {stack.file.name}), then:")
    if passphrase.VALUE not in os.environ and passphrase.FILE in os.environ:
        print(f"    export {passphrase.FILE}={os.environ[passphrase.FILE]}")
    print(f"    pulumi up --stack {stack.name}")
    if running:
        print(f"That touches no user. The next step: {MOVING_IN}")


class Question(NamedTuple):
    path: str  # of its setting
    answer: Callable[[], str]  # finds the value, or asks for it
    secret: bool = False


def _fill(stack: Stack, questions: Iterable[Question]) -> None:
    """Answers the questions whose settings are missing."""
    config = stack.config(secrets=True)
    for question in questions:
        if MISSING in str(value(config, question.path.removesuffix("[0]")) or MISSING):
            answer = question.answer()
            stack.set(question.path, answer, secret=question.secret)
            print(f"  {question.path}  {'set' if question.secret else answer}")


def _about_the_vendors(stack: Stack) -> Iterator[Question]:
    yield Question("honeydue:hcloudToken", hetzner_token, secret=True)
    yield Question("honeydue:cloudflareToken", cloudflare_token, secret=True)
    yield Question("honeydue:dns.zoneId", lambda: zone_id(stack))


def _about_the_rest(stack: Stack) -> Iterator[Question]:
    config = stack.config(secrets=True)
    if not stack.outputs():
        yield Question(K3S, lambda: str(k3s.newest("stable")))
    yield Question("honeydue:operator.apiCidrs[0]", own_address)
    yield Question("honeydue:operator.sshPublicKey", lambda: ssh_key(stack))
    yield Question("honeydue:app.path", lambda: checkout(stack.folder))
    for each in _needed(ENVIRONMENT, config):
        yield Question(f"honeydue:environment.{each.name}", partial(plain, each))
    yield Question(RELEASE, lambda: Checkout(stack).short("HEAD"))
    yield Question(_WRITING_TOKEN, lambda: registry_token(config, "write"), secret=True)
    yield Question(_READING_TOKEN, lambda: registry_token(config, "read"), secret=True)
    for each in _needed(SECRETS, config):
        yield Question(f"honeydue:secrets.{each.name}", partial(secret, each), secret=True)


def _needed(variables: Iterable[Variable], config: Mapping[str, Any]) -> Iterator[Variable]:
    """Leaves out a variable without which the old cluster ran."""
    for variable in variables:
        ran_without = fingerprint(variable.name, None) in config.get("honeydue:inherited", "")
        if variable.required and not variable.default and not ran_without:
            yield variable


def _begin_beside_production(stack: Stack) -> Mapping[str, str]:
    """Writes the settings of a second stack. Returns the secrets that it shares with production."""
    production = Stack(stacks.PRODUCTION, stack.folder)
    if not stack.file.exists():
        _write_second_stack(stack, production.config())
    try:
        config = production.config(secrets=True)
    except OpsError:  # it has another passphrase
        return {}
    secrets = config.get(SECRETS_SETTING) or {}
    # An unknown secret, such as DATABASE_URL, may lead to production's data.
    known = {each.name for each in SECRETS} | {*(value(config, "honeydue:app.files") or ())}
    if unknown := sorted(secrets.keys() - known):
        print(f"Not copied from {SECRETS_SETTING} of production: {', '.join(unknown)}")
    paths = ["honeydue:cloudflareToken", "honeydue:inherited", _WRITING_TOKEN, _READING_TOKEN]
    paths += [f"{SECRETS_SETTING}.{name}" for name in sorted(known) if name not in _NOT_COPIED]
    return {path: str(found) for path in paths if (found := value(config, path))}


def _write_second_stack(stack: Stack, production: Mapping[str, Any]) -> None:
    """Writes settings with one node. All names follow from the stack's name."""
    copied = {name: production.get(name) or {} for name in _COPIED}
    for setting, names in (
        ("honeydue:operator", ("sshPublicKey",)),
        ("honeydue:environment", _NOT_COPIED),
        ("honeydue:dns", (*stacks.HOSTS, "clientLimit")),  # a zone has one limit
    ):
        for name in names:
            copied[setting].pop(name, None)
    if copied[RELEASE] == build.INHERITED:  # only production has those images
        del copied[RELEASE]
    variables = copied["honeydue:environment"]
    for name in [*variables]:
        if name.startswith(PUBLIC) and copied["honeydue:dns"]["zone"] in str(variables[name]):
            print(f"{name} leads to production, and is not copied.")
            del variables[name]
    config = {
        "honeydue:protect": "false",  # so that one command ends it
        "honeydue:cluster": {"nodes": [{"name": f"{stacks.cluster(stack.name)}-1"}]},
        **_without_secrets(copied),
    }
    text = yaml.safe_dump({"config": config}, sort_keys=False)
    stack.file.write_text(f"# Beside production. Pulumi.prod.yaml explains the settings.\n{text}")
    print(f"{stack.name} gets one node. While that is maintained or lost, {stack.name} is down.")


def _without_secrets(section: Any) -> Any:
    if isinstance(section, list):
        return [_without_secrets(each) for each in section]
    if not isinstance(section, dict):
        return section
    return {
        key: _without_secrets(each)
        for key, each in section.items()
        if not (isinstance(each, dict) and "secure" in each)
    }


def _open(stack: Stack) -> None:
    """Creates the stack. Asks for the passphrase when its settings have another one."""
    while True:
        try:
            stack.create()
            stack.config(secrets=True)
            return
        except PassphraseError as error:
            if passphrase.FILE in os.environ or not sys.stdin.isatty():
                raise
            print(error.what)
            os.environ[passphrase.VALUE] = getpass.getpass("Passphrase (nothing is shown): ")


# From a production that runs


def take_over(stack: Stack, kubeconfig: str) -> list[str]:
    """Writes its settings, unless an earlier `init` has done so. Returns what is left out."""
    config = stack.config(secrets=True)
    if stack.outputs():
        return []
    zone = config["honeydue:dns"]["zone"]
    old = TakeOver(old_cluster(kubeconfig), zone, stacks.database(stack.name))
    if MOVE not in config:
        servers = [each["name"] for each in Hetzner(config["honeydue:hcloudToken"]).all("servers")]
        free = (name for n in count(1) if (name := f"{old.name}-{n}") not in servers)
        nodes = [{**node, "name": next(free)} for node in config["honeydue:cluster"]["nodes"]]
        names = {"honeydue:cluster.name": old.name, "honeydue:cluster.nodes": nodes}
        print(f"\nFrom {kubeconfig}, whose users notice nothing of this:")
        _keep_encryption(stack, config["honeydue:dns"]["zoneId"])
        for path, found in (names | old.plain | old.secret).items():
            stack.set(path, found, secret=path in old.secret)
            print(f"  {path}  {found if path in old.plain and isinstance(found, str) else 'set'}")
        where = {"kubeconfig": kubeconfig, "oldWorker": old.worker}
        stack.set(MOVE, {"users": "old", "worker": "old", **where})  # last: all others are there
    return list(dict.fromkeys(old.left_out))


def _keep_encryption(stack: Stack, zone_id: str) -> None:
    """The zone keeps its mode when other servers are behind it."""
    cloudflare = Cloudflare(stack.config(secrets=True)["honeydue:cloudflareToken"], zone_id)
    if any(side_of(each) == "old" and each["proxied"] for each in cloudflare.records()):
        stack.set("honeydue:dns.ssl", cloudflare.setting("ssl").replace("off", "flexible"))


# Questions


def _rule(kind: Any) -> Check:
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
    def check(token: str) -> str:
        _rule(settings.HcloudToken)(token)
        try:
            # Without a name and a key it makes none.
            Hetzner(token).call("POST", "/ssh_keys", {"name": "", "public_key": ""})
        except RefusedError as error:
            if error.code == "unauthorized":
                raise ValueError("is no token that Hetzner knows") from None
            if error.code == "token_readonly":
                raise ValueError("may only read: create one with Read & Write") from None
            if error.code != "invalid_input":
                raise
        return token

    question = (
        "Hetzner's API token, with Read & Write\n"
        "https://console.hetzner.cloud: your project, Security, API tokens"
    )
    return ask(question, check, hidden=True)


def cloudflare_token() -> str:
    def check(token: str) -> str:
        _rule(settings.CloudflareToken)(token)
        try:
            zones = Cloudflare(token).zones()
        except RefusedError:
            raise ValueError("is no token that Cloudflare knows") from None
        if not zones:
            raise ValueError("opens no zone: it needs Zone Read, and your zone")
        cloudflare, lacking = Cloudflare(token, next(iter(zones.values()))), []
        for permission, (method, path) in PERMISSIONS.items():
            try:
                cloudflare.call(method, path, None if method == "GET" else {})
            except RefusedError as error:
                if error.code == "forbidden":
                    lacking.append(permission)
        if lacking:
            raise ValueError(f"lacks the permission {', '.join(lacking)}")
        return token

    question = (
        f"Cloudflare's API token for your zone, with Zone Read, {', '.join(PERMISSIONS)}\n"
        f"{TOKENS}: Create Token, Custom token"
    )
    return ask(question, check, hidden=True)


def zone_id(stack: Stack) -> str:
    config = stack.config(secrets=True)
    zones = Cloudflare(config["honeydue:cloudflareToken"]).zones()
    domain = choose("Which domain is yours?", zones, config["honeydue:dns"]["zone"])
    stack.set("honeydue:dns.zone", domain)
    print(f"  honeydue:dns.zone  {domain}")
    _keep_encryption(stack, zones[domain])
    return zones[domain]


def registry_token(config: Mapping[str, Any], right: Literal["read", "write"]) -> str:
    """Asks for a token, and checks its rights if the registry answers."""
    place = config["docker:registryAuth"][0]
    namespace = config["honeydue:registry"]["namespace"]

    def check(token: str) -> str:
        validators.secret(token)
        login = registry.Login(place["address"], place["username"], token)
        if registry.may(login, namespace, right) is False:
            raise ValueError(f"lacks {right}:package, or {place['address']} does not know it")
        if right == "read" and registry.may(login, namespace, "write"):
            raise ValueError("may also write: create one that has only read:package")
        return token

    who = "builds" if right == "write" else "nodes and pods, with nothing else"
    question = (
        f"The registry's token of {place['username']} with {right}:package, for {who}\n"
        f"https://{place['address']}/user/settings/applications"
    )
    return ask(question, check, hidden=True)


def plain(variable: Variable) -> str:
    question = f"{variable.name}: {variable.meaning}, such as {variable.example}"
    return ask(question, variable.check)


def secret(variable: Variable) -> str:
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

    with httpx.Client(transport=httpx.HTTPTransport(local_address="0.0.0.0")) as client:
        try:
            url = httpx.URL(os.environ.get("CLOUDFLARE_BASE_URL") or "https://cloudflare.com")
            url = url.copy_with(path="/cdn-cgi/trace")
            found = re.search(r"^ip=(.*)$", client.get(url).text, re.MULTILINE)
            return check(found[1] if found else "")
        except (httpx.HTTPError, ValueError):
            return ask("Your public IPv4 address, as https://ifconfig.me/ip shows it", check)


def ssh_key(stack: Stack) -> str:
    """Yours, unless the Hetzner project has it already: it takes no key twice. Then a new one."""
    keys = Hetzner(stack.config(secrets=True)["honeydue:hcloudToken"]).all("ssh_keys")
    own = f"{stack.cluster}-operator"
    taken = {key["public_key"].split()[1] for key in keys if key["name"] != own}
    check, found = _content(validators.ssh_public_key), ""
    for name in ("id_ed25519", "id_ecdsa", "id_rsa", stack.cluster):
        with suppress(ValueError):
            found = check(f"~/.ssh/{name}.pub")
            if found.split()[1] not in taken:
                return found
    if found:
        new = Path.home() / ".ssh" / stack.cluster
        make = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", stack.cluster, "-f", str(new)]
        subprocess.run(make, env=programs.environment("ssh-keygen"), check=True)
        print(f"  Hetzner has your other ssh key already, so this is a new one: {new}")
        return check(f"{new}.pub")
    question = "The file of your public ssh key; `ssh-keygen -t ed25519` makes one"
    return ask(question, check, "~/.ssh/id_ed25519.pub")


def checkout(folder: Path) -> str:
    """Relative to `folder`: usually it is beside this repository."""

    def check(path: str) -> str:
        file = folder / path / "Dockerfile"
        targets = file.read_text() if file.is_file() else ""
        if not (folder / path / ".git").exists() or not re.search(r"\sAS api\s", targets, re.I):
            raise ValueError("is no git checkout whose Dockerfile has a target api")
        return path

    for file in sorted(folder.parent.glob("*/Dockerfile")):
        with suppress(ValueError):
            return check(os.path.relpath(file.parent, folder))
    return ask("The application's checkout, such as ../honeyDueAPI-go", check)
