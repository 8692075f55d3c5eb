"""Writes the files in a server's user_data and validates its K3s configuration.

No cloud-config command runs here. `node.py` simulates what K3s and the boot script would do with
the files.

cloud-init and K3s only log a warning for an unknown key. To catch such mistakes, a rehearsal node
rejects any key not declared below and reports it on its console. When the program uses a new key,
verify it in the documentation that the class links to, and add it.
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
"""The sysctls that a kubelet requires with protect-kernel-defaults (pkg/util/sysctl)."""
NetworkEvent = Literal["boot-new-instance", "boot", "boot-legacy", "hotplug"]


class BootError(Exception):
    """A permanent boot failure of a simulated node.

    The message is written to the node's console log, so it must not contain secrets.
    """


class WriteFile(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True)

    path: str
    content: str
    encoding: Literal["b64"] | None = None
    permissions: str = "0644"


class CloudConfig(BaseModel):
    """The supported cloud-config keys (docs.cloud-init.io/en/latest/reference/modules.html)."""

    model_config = ConfigDict(extra="forbid", strict=True)

    disable_root: bool = True
    ssh_pwauth: bool = False
    allow_public_ssh_keys: bool = True
    ssh_authorized_keys: list[str] = []
    updates: dict[Literal["network"], dict[Literal["when"], list[NetworkEvent]]] = {}
    packages: list[str] = []
    write_files: list[WriteFile] = []
    runcmd: list[str | list[str]] = []  # `- echo a: b` without quotes is neither


class AgentConfig(BaseModel):
    """The supported options of a K3s agent (docs.k3s.io/cli/agent)."""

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
    """The supported options of a K3s server (docs.k3s.io/cli/server)."""

    advertise_address: str
    tls_san: list[str]
    cluster_cidr: str
    service_cidr: str
    disable: list[Literal["servicelb", "local-storage"]] = []  # Others cannot be disabled here.
    secrets_encryption: bool = False
    flannel_backend: Literal["vxlan", "host-gw", "wireguard-native", "none"] = "vxlan"
    write_kubeconfig_mode: str = "0600"
    kube_apiserver_arg: list[str] = []
    kube_controller_manager_arg: list[str] = []
    cluster_init: bool = False


@dataclass(frozen=True)
class Disk:
    """A simulated node's file system, stored under the local directory `root`."""

    root: Path

    def path(self, inside: str) -> Path:
        return self.root / inside.lstrip("/")

    def write(self, inside: str, content: bytes, mode: int = 0o600) -> None:
        target = self.path(inside)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch(mode=0o600)
        target.write_bytes(content)
        target.chmod(mode | 0o400)  # Keep the file readable without root.


def write_disk(disk: Disk, user_data: str) -> None:
    """Write the files in user_data to the disk, as cloud-init does. Raises BootError."""
    if not user_data.startswith("#cloud-config\n"):
        raise BootError("user_data: cloud-init ignores data without the header '#cloud-config'")
    for file in _read(CloudConfig, user_data, "user_data").write_files:
        content = file.content.encode()
        if file.encoding:
            content = base64.b64decode(content)
        disk.write(file.path, content, int(file.permissions, 8))


def node_env(disk: Disk) -> dict[str, str]:
    """Return the variables in the node's node.env, which configures the boot script `node.sh`."""
    words = shlex.split(disk.path(NODE_ENV).read_text())
    return dict(word.split("=", 1) for word in words)


Config = TypeVar("Config", bound=AgentConfig)


def k3s_config(kind: type[Config], disk: Disk, machine: Machine) -> Config:
    """Load the K3s configuration. Raises BootError if K3s could not start with it."""
    config = _read(kind, disk.path(CONFIG).read_text(), CONFIG)
    # The configuration was generated before the server existed, so verify its addresses.
    for name, wanted, actual in (
        ("node-ip", config.node_ip, machine.private_ipv4),
        ("node-external-ip", config.node_external_ip, machine.public_ipv4),
    ):
        if wanted != actual:
            raise BootError(f"{CONFIG}: {name} is {wanted}, but this machine's address is {actual}")
        if isinstance(config, ServerConfig) and wanted not in config.tls_san:
            raise BootError(f"{CONFIG}: tls-san is missing {wanted}, which clients connect to")
    ca_certificate = disk.path(f"{TLS}/server-ca.crt").read_bytes()
    if hashlib.sha256(ca_certificate).hexdigest() not in config.token:
        raise BootError(f"{CONFIG}: the token's hash does not match {TLS}/server-ca.crt")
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
                f"{CONFIG}: protect-kernel-defaults is on, so the kubelet requires that {key} is"
                f" {wanted}, but /etc/sysctl.d sets {given.get(key, 'nothing')}"
            )


Model = TypeVar("Model", bound=BaseModel)


def _read(model: type[Model], text: str, where: str) -> Model:
    """Parse and validate YAML. Raises BootError without quoting the text, which may be secret."""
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
