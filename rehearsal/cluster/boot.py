"""What a machine's user_data means: cloud-config → files → K3s's configuration → checked.

No node is a real Linux here, so no command of the cloud-config runs: `node.py` does what K3s and
the boot script would do with these files.

cloud-init and K3s ignore a key that they do not know, with a warning in a log, and the node runs
without that setting. So a node of the rehearsal refuses every key that does not stand below, and
says so on its console. When the program uses a new key, look it up on the page that the class
names, and add it.
"""

import base64
import hashlib
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final, Literal, TypeVar

import yaml
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from rehearsal.clouds.machines import Machine

CONFIG: Final = "/etc/rancher/k3s/config.yaml"
NODE_ENV: Final = "/etc/honeydue/node.env"
TLS: Final = "/var/lib/rancher/k3s/server/tls"
KERNEL_DEFAULTS: Final = {
    "vm.overcommit_memory": "1",
    "vm.panic_on_oom": "0",
    "kernel.panic": "10",
    "kernel.panic_on_oops": "1",
    "kernel.keys.root_maxkeys": "1000000",
    "kernel.keys.root_maxbytes": "25000000",
}
"""What a kubelet with protect-kernel-defaults insists on (kubernetes pkg/util/sysctl)."""


class BootError(Exception):
    """Why this node can never come up as it is; fit for its console, holds no secret."""


class WriteFile(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)

    path: str
    content: str
    encoding: Literal["b64"] | None = None
    permissions: str = "0644"


class CloudConfig(BaseModel):
    """docs.cloud-init.io/en/latest/reference/modules.html"""

    model_config = ConfigDict(extra="forbid", strict=True)

    disable_root: bool = True
    ssh_pwauth: bool = False
    allow_public_ssh_keys: bool = True
    ssh_authorized_keys: list[str] = []
    packages: list[str] = []
    write_files: list[WriteFile] = []
    runcmd: list[str | list[str]] = []  # `- echo a: b` without quotes is neither


class AgentConfig(BaseModel):
    """docs.k3s.io/cli/agent"""

    model_config = ConfigDict(
        extra="forbid", strict=True, alias_generator=lambda name: name.replace("_", "-")
    )

    node_name: str
    # k3s-io/k3s pkg/clientaccess/token.go, and kubeadm's tokens
    token: Annotated[
        str, Field(pattern=r"^K10[0-9a-f]{64}::(server:.+|[a-z0-9]{6}\.[a-z0-9]{16})$")
    ]
    node_ip: str
    node_external_ip: str
    protect_kernel_defaults: bool = False
    kubelet_arg: list[str] = []
    resolv_conf: str = ""

    @property
    def password(self) -> str:
        return self.token.partition("::")[2].removeprefix("server:")


class ServerConfig(AgentConfig):
    """docs.k3s.io/cli/server"""

    advertise_address: str
    tls_san: list[str]
    cluster_cidr: str
    service_cidr: str
    disable: list[Literal["servicelb", "local-storage"]] = []  # the rehearsal has all others
    secrets_encryption: bool = False
    flannel_backend: Literal["vxlan", "host-gw", "wireguard-native", "none"] = "vxlan"
    write_kubeconfig_mode: str = "0600"
    kube_apiserver_arg: list[str] = []
    kube_controller_manager_arg: list[str] = []
    cluster_init: bool = False


@dataclass(frozen=True)
class Disk:
    """A node's file system: paths as the node sees them, under a folder of this machine."""

    root: Path

    def path(self, inside: str) -> Path:
        return self.root / inside.lstrip("/")

    def write(self, inside: str, content: bytes, mode: int = 0o600) -> None:
        target = self.path(inside)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch(mode=0o600)
        target.write_bytes(content)
        target.chmod(mode | 0o400)  # we are not root: what we cannot read we cannot run


def write_disk(disk: Disk, user_data: str) -> None:
    """As cloud-init. Raises BootError."""
    if not user_data.startswith("#cloud-config\n"):
        raise BootError("user_data: cloud-init ignores what does not begin with '#cloud-config'")
    for file in _read(CloudConfig, user_data, "user_data").write_files:
        content = file.content.encode()
        if file.encoding:
            content = base64.b64decode(content)
        disk.write(file.path, content, int(file.permissions, 8))


def node_env(disk: Disk) -> dict[str, str]:
    """The settings of `node.sh`."""
    words = shlex.split(disk.path(NODE_ENV).read_text())
    return dict(word.split("=", 1) for word in words)


Config = TypeVar("Config", bound=AgentConfig)


def k3s_config(kind: type[Config], disk: Disk, machine: Machine) -> Config:
    """What K3s reads at its start. Raises BootError for what would keep it down."""
    config = _read(kind, disk.path(CONFIG).read_text(), CONFIG)
    # It was written before the machine was: does it fit?
    for name, wanted, actual in (
        ("node-ip", config.node_ip, machine.private_ipv4),
        ("node-external-ip", config.node_external_ip, machine.public_ipv4),
    ):
        if wanted != actual:
            raise BootError(f"{CONFIG}: {name} is {wanted}, this machine's address is {actual}")
        if isinstance(config, ServerConfig) and wanted not in config.tls_san:
            raise BootError(f"{CONFIG}: tls-san lacks {wanted}, by which clients will ask")
    authority = disk.path(f"{TLS}/server-ca.crt").read_bytes()
    if hashlib.sha256(authority).hexdigest() not in config.token:
        raise BootError(f"{CONFIG}: the token's hash is not that of {TLS}/server-ca.crt")
    if config.protect_kernel_defaults:
        _check_kernel(disk)
    return config


def _check_kernel(disk: Disk) -> None:
    files = sorted(disk.path("/etc/sysctl.d").glob("*.conf"))
    lines = [line.partition("=") for file in files for line in file.read_text().splitlines()]
    given = {key.strip(): value.strip() for key, _, value in lines}
    for key, wanted in KERNEL_DEFAULTS.items():
        if given.get(key) != wanted:
            raise BootError(
                f"{CONFIG}: with protect-kernel-defaults a kubelet does not start unless {key} is"
                f" {wanted}, but /etc/sysctl.d says {given.get(key, 'nothing')}"
            )


Model = TypeVar("Model", bound=BaseModel)


def _read(model: type[Model], text: str, where: str) -> Model:
    """Raises BootError with the place and the problem, never the text: it may hold a secret."""
    try:
        return model.model_validate(yaml.safe_load(text))
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else "?"
        raise BootError(f"{where} is not YAML: line {line}: {error.problem}") from None
    except ValidationError as error:
        problems = [
            f"{'.'.join(map(str, detail['loc']))}: "
            + ("unknown key" if detail["type"] == "extra_forbidden" else detail["msg"])
            for detail in error.errors(include_input=False, include_url=False)
        ]
        raise BootError(f"{where}: {'; '.join(problems)}") from None
