"""`ops init`: from a fresh clone to a complete `pulumi preview`.

It asks for what only the operator knows, finds the rest, and writes each value into
Pulumi.<stack>.yaml at once. So it can be interrupted and run again: a setting that has a value is
neither asked for nor changed.
"""

from __future__ import annotations

import getpass
import os
import re
import secrets
import shlex
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, Literal, NamedTuple

import httpx
import typer
from pydantic import TypeAdapter, ValidationError

from honeydue.clients import processes, registry
from honeydue.clients.cloudflare import TOKENS, Cloudflare, is_ours
from honeydue.clients.hetzner import Hetzner
from honeydue.config import messages, services, settings, stacks, validators
from honeydue.config.changes import PRESET, RELEASE, SERVICES, value
from honeydue.config.preset import ENVIRONMENT, SECRETS, Variable, is_honeydue
from honeydue.config.validators import Check, filled_in
from honeydue.config.variables import OF_REDIS, fingerprint
from honeydue.errors import RefusedError
from honeydue.images.checkout import Checkout
from ops.command import Commands, StackOption
from ops.moving import set_up as moving
from ops.pulumi import passphrase
from ops.pulumi.changes import K3S, READING_TOKEN, WRITING_TOKEN, table_of
from ops.pulumi.failures import PassphraseError
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack
from ops.setup import staging
from ops.terminal import ask, choose, paint
from ops.vendors import k3s

MISSING: Final = "CHANGE_ME"
_AUTH: Final = "docker:registryAuth"
MOVING_IN: Final = "docs/moving-in.md"
# Each permission that Cloudflare's token needs, and a request that needs it. The writing requests
# send an empty body, which Cloudflare refuses: nothing changes.
PERMISSIONS: Final = {
    "DNS Edit": ("POST", "zones/{zone}/dns_records"),
    "Zone Settings Edit": ("PATCH", "zones/{zone}/settings/ssl"),
    "SSL and Certificates Edit": ("GET", "certificates?zone_id={zone}"),
    "Zone WAF Edit": ("POST", "zones/{zone}/rulesets"),
}

BUCKET: Final = {
    "endpoint": "The S3 endpoint for the backups, such as s3.us-west-004.backblazeb2.com",
    "region": "Its region, such as us-west-004",
    "bucket": "The name of an empty bucket there",
    "accessKey": "The id of a key for that bucket",
    "secretKey": "That key",
}

PLACES: Final = {
    **{"nbg1": "Nuremberg", "fsn1": "Falkenstein", "hel1": "Helsinki"},
    **{"ash": "Ashburn, Virginia", "hil": "Hillsboro, Oregon", "sin": "Singapore"},
}
REGIONS: Final = {
    "ash": r"us-?east|eastus|us-?central|ca-central|nyc\d",
    "hil": r"us-?west|westus|sfo\d",
    "sin": r"ap-(south|north)|asia|sgp\d",
    "nbg1": r"eu-(west|central|north|south)|europe|fra\d|ams\d",
}
"""Hetzner's location → the words in the names of other vendors' hosts near it."""

app = Commands(first=None)  # it makes the stack and the passphrase


@app.add
def init(
    stack: StackOption,
    *,
    running: Annotated[
        str, typer.Option("--from", metavar="KUBECONFIG", help="The cluster that runs today.")
    ] = "",
) -> None:
    """Set production up: some questions, then a preview. `--stack staging` sets a staging up."""
    shared = staging.begin(stack) if stack.name != stacks.PRODUCTION else {}
    if not shared and "encryptionsalt:" not in stack.file.read_text():
        passphrase.for_a_new_stack()  # a second stack shares production's
    _open(stack)
    _fill(stack, [Question(path, partial(str, shared[path]), secret=True) for path in shared])
    print("Each answer is kept at once: you can stop, and run this again.")
    if stack.name == stacks.PRODUCTION and not running:
        _ask_about_the_product(stack)
    _fill(stack, _about_the_vendors(stack))
    if running and not stack.outputs():
        _keep_encryption(stack, PartialSettings(stack).zone_id)
        moving.take_over(stack, running)
    _fill(stack, _about_the_rest(stack))
    _fill(stack, _about_the_database(stack))
    _fill(stack, _about_placeholders(stack))
    stack.settings()

    print("\nNothing is missing. This is what `pulumi up` would do:\n", flush=True)
    stack.preview()
    if running:
        print(f"\n{moving.report(stack.settings(), running)}")
    if not stack.outputs():
        print(f"\n{_location(PartialSettings(stack))}")
    print(f"\nKeep the settings (git add {stack.file.name}), then:")
    if passphrase.VALUE not in os.environ and passphrase.FILE in os.environ:
        print(f"    export {passphrase.FILE}={os.environ[passphrase.FILE]}")
    folder = "" if Path.cwd() == stack.folder else f" -C {shlex.quote(str(stack.folder))}"
    print(f"    pulumi{folder} up --stack {stack.name}")
    if running:
        print(f"That touches no user. The next step: {MOVING_IN}")


class Question(NamedTuple):
    path: str  # of its setting
    answer: Callable[[], str | int]  # finds the value, or asks for it
    secret: bool = False


def _fill(stack: Stack, questions: Iterable[Question]) -> None:
    """Answers the questions whose settings are missing."""
    config = stack.config(secrets=True)
    for question in questions:
        if MISSING in str(value(config, question.path.removesuffix("[0]")) or MISSING):
            answer = question.answer()
            stack.set(question.path, answer, secret=question.secret)
            print(f"  {question.path}  {'set' if question.secret else answer}")


def _ask_about_the_product(stack: Stack) -> None:
    """The shipped settings name honeyDue and its registry. No token may go there unasked."""
    if "honeydue:hcloudToken" in stack.config():
        return
    question = "The name of your product, after which servers and images are named"
    name = ask(question, _rule(settings.ClusterName), stack.cluster)
    if name != stack.cluster:
        stack.set("honeydue:cluster.name", name)
        for index, _ in enumerate(value(stack.config(), "honeydue:cluster.nodes") or ()):
            stack.set(f"honeydue:cluster.nodes[{index}].name", f"{name}-{index + 1}")
    question = "Is it honeyDue's code, which gets the preset's defaults and checks? yes or no"
    is_doubtful = PRESET in stack.config() and name != stacks.APPLICATION
    if is_doubtful and ask(question, validators.one_of("yes", "no"), "no") == "no":
        stack.unset(PRESET)
    if not is_honeydue(table_of(stack.config())):
        for path in (f"honeydue:environment.{variable.name}" for variable in ENVIRONMENT):
            if value(stack.config(), path) == MISSING:
                stack.unset(path)
    if services.built(table_of(stack.config())) or stack.config().get(_AUTH):
        _ask_for_the_registry(stack)


def _ask_for_the_registry(stack: Stack) -> None:
    def check(answer: str) -> str:
        address, _, namespace = answer.partition("/")
        if answer != "none" or services.built(table_of(stack.config())):
            validators.registry(address)
            if not namespace:
                raise ValueError("lacks the account after the host")
            _rule(settings.Namespace)(namespace)
        return answer

    auth = value(stack.config(), f"{_AUTH}[0]") or {}
    written = f"{auth.get('address')}/{PartialSettings(stack).registry_namespace}" if auth else ""
    question = "Your registry and the account there, such as ghcr.io/acme; or none, without a build"
    answer = ask(question, check, written)
    if answer == "none":
        stack.unset(_AUTH)
    elif answer != written:
        address, _, namespace = answer.partition("/")
        user = ask(f"Your user name at {address}", _rule(settings.UserName), namespace)
        stack.set(_AUTH, [{"address": address, "username": user}])
        stack.set("honeydue:registry.namespace", namespace)


def _about_the_database(stack: Stack) -> Iterator[Question]:
    table = table_of(stack.config())
    has_backups = value(stack.config(), "honeydue:database.backups") is not None
    if not is_honeydue(table) and (has_backups or any(row.database for row in table.values())):
        yield _about_a_field("database.host", "PostgreSQL's host, such as pg1.provider.net")
        port = partial(ask, "Its port", validators.number(1, 65535), "5432")
        yield Question("honeydue:database.port", lambda: int(port()))
        yield _about_a_field("database.name", f"The name of the database of {stack.name}")
        yield _about_a_field("database.user", "The application's user there")
        yield _about_a_field("database.password", "That user's password")
    if has_backups:
        for part, question in BUCKET.items():
            yield _about_a_field(f"database.backups.{part}", question)
        random = partial(secrets.token_urlsafe, 48)
        yield Question("honeydue:database.backups.password", random, secret=True)


def _about_a_field(setting: str, question: str) -> Question:
    field = messages.fields(settings.Settings)[tuple(setting.split("."))]
    is_secret = messages.is_secret(field)
    answer = partial(ask, question, _rule(field.rebuild_annotation()), hidden=is_secret)
    return Question(f"honeydue:{setting}", answer, is_secret)


def _about_placeholders(stack: Stack) -> Iterator[Question]:
    for path, text in staging.variables_in(stack.config()):
        if text == MISSING:
            yield Question(path, partial(ask, path, filled_in))


def _about_the_vendors(stack: Stack) -> Iterator[Question]:
    yield Question("honeydue:hcloudToken", hetzner_token, secret=True)
    yield Question("honeydue:cloudflareToken", cloudflare_token, secret=True)
    yield Question("honeydue:dns.zoneId", lambda: zone_id(stack))


def _about_the_rest(stack: Stack) -> Iterator[Question]:
    config = stack.config(secrets=True)
    if not stack.outputs():
        yield Question(K3S, lambda: str(k3s.newest_tried()))
    yield Question("honeydue:operator.apiCidrs[0]", own_address)
    yield Question("honeydue:operator.sshPublicKey", lambda: ssh_key(stack))
    table = table_of(config)
    if own := [row.build for row in table.values() if row.build and not row.repository]:
        yield Question("honeydue:app.path", lambda: checkout(stack.folder, own))
        yield Question(RELEASE, lambda: Checkout(stack.folder, stack.config()).short("HEAD"))
    for row in services.built(table):
        if row.repository:
            head = partial(Checkout(stack.folder, stack.config(), row).short, "HEAD")
            yield Question(f"{SERVICES}.{row.name}.build.commit", head)
    for variable in _needed(ENVIRONMENT, config):
        yield Question(f"honeydue:environment.{variable.name}", partial(plain, variable))
    if services.built(table):
        yield Question(WRITING_TOKEN, lambda: registry_token(config, "write"), secret=True)
    if config.get("docker:registryAuth"):
        yield Question(READING_TOKEN, lambda: registry_token(config, "read"), secret=True)
    wanted = {variable.name: variable for variable in _needed(SECRETS, config)}
    for row in table.values():
        for name in sorted(row.named_secrets - {*OF_REDIS}):
            is_file = any(file.secret == name for file in row.files.values())
            meaning, source = f"a secret of {row.name}", "< FILE" if is_file else ""
            wanted.setdefault(name, Variable(name, filled_in, meaning=meaning, source=source))
    for variable in wanted.values():
        yield Question(f"honeydue:secrets.{variable.name}", partial(secret, variable), secret=True)


def _needed(variables: Iterable[Variable], config: Mapping[str, Any]) -> Iterator[Variable]:
    """honeyDue's own. Leaves out a variable without which the old cluster ran."""
    for variable in variables if is_honeydue(table_of(config)) else ():
        ran_without = fingerprint(variable.name, None) in config.get("honeydue:inherited", "")
        if variable.required and not variable.default and not ran_without:
            yield variable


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


def _location(known: PartialSettings) -> str:
    """Each query of the application travels from the servers to the database and back."""
    location, database = known.location, known.database_host
    lines = [
        f"The servers will stand in {PLACES[location]} ({location}). They belong near the database"
        + (f", {database}:" if database else ":"),
        "across an ocean, each query takes 100 ms longer. A server keeps its location.",
    ]
    nearest = next(
        (name for name, words in REGIONS.items() if re.search(words, database)), location
    )
    if settings.ZONES[nearest] == settings.ZONES[location]:
        return "\n".join([*lines, f"honeydue:cluster.location may be {', '.join(PLACES)}."])
    command = f"pulumi config set --path honeydue:cluster.location {nearest}"
    return "\n".join(
        [*lines, paint(f"By its name, it is near {PLACES[nearest]}: {command}", "yellow")]
    )


def _keep_encryption(stack: Stack, zone_id: str) -> None:
    """The zone keeps its mode when other servers are behind it."""
    cloudflare = Cloudflare(PartialSettings(stack).cloudflare_token, zone_id)
    if any(record["proxied"] and not is_ours(record) for record in cloudflare.records()):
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
    """Asks for it, and checks at Hetzner that it may write."""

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
    """Asks for it, and checks each of its permissions at Cloudflare."""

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
    """Asks for the domain if there is a choice, and writes that and its TLS mode."""
    known = PartialSettings(stack)
    zones = Cloudflare(known.cloudflare_token).zones()
    domain = choose("Which domain is yours?", zones, known.zone)
    stack.set("honeydue:dns.zone", domain)
    print(f"  honeydue:dns.zone  {domain}")
    _keep_encryption(stack, zones[domain])
    return zones[domain]


def registry_token(config: Mapping[str, Any], right: Literal["read", "write"]) -> str:
    """Asks for a token, and checks its rights if the registry answers."""
    place = config["docker:registryAuth"][0]
    namespace = value(config, "honeydue:registry.namespace") or place["username"]
    name = value(config, "honeydue:cluster.name") or stacks.APPLICATION
    row = next((row.name for row in services.built(table_of(config))), "")
    image = f"{namespace}/{name}-{row}".rstrip("-")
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

    with httpx.Client(transport=httpx.HTTPTransport(local_address="0.0.0.0")) as client:
        try:
            url = httpx.URL(os.environ.get("CLOUDFLARE_BASE_URL") or "https://cloudflare.com")
            url = url.copy_with(path="/cdn-cgi/trace")
            echoed = re.search(r"^ip=(.*)$", client.get(url).text, re.MULTILINE)
            return check(echoed[1] if echoed else "")
        except (httpx.HTTPError, ValueError):
            return ask("Your public IPv4 address, as https://ifconfig.me/ip shows it", check)


def ssh_key(stack: Stack) -> str:
    """Yours, unless the Hetzner project has it already: it takes no key twice. Then a new one."""
    keys = PartialSettings(stack).hetzner().all("ssh_keys")
    own = f"{stack.cluster}-operator"
    in_use = {key["public_key"].split()[1] for key in keys if key["name"] != own}
    check, public_key = _content(validators.ssh_public_key), ""
    for name in ("id_ed25519", "id_ecdsa", "id_rsa", stack.cluster):
        with suppress(ValueError):
            public_key = check(f"~/.ssh/{name}.pub")
            if public_key.split()[1] not in in_use:
                return public_key
    if public_key:
        new = Path.home() / ".ssh" / stack.cluster
        options = ("-q", "-t", "ed25519", "-N", "", "-C", stack.cluster, "-f", str(new))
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
