"""The version and source of every tool that a rehearsal runs.

Sources, in order of preference: the upstream release (Pulumi and Kubernetes); conda-forge or Debian
(system.py); a build from the Go module. `make update` generates conda.lock and releases.sha256 from
this file.
"""

import os
from importlib import metadata
from typing import Final

from rehearsal.tools.conda import Packages
from rehearsal.tools.download import Download
from rehearsal.tools.go import GO, WRAPPERS, GoProgram, numbers

PULUMI_VERSION: Final = "v3.277.0"  # From 3.280 on, it needs a newer SDK than requirements.txt has.
# These three versions match production's K3s.
KUBERNETES_VERSION: Final = "v1.36.5"
ETCD_VERSION: Final = "v3.6.12"
TRAEFIK_VERSION: Final = "3.7.15"

_PULUMI: Final = "https://get.pulumi.com/releases/sdk/pulumi-"
_KUBERNETES: Final = (
    f"https://dl.k8s.io/{KUBERNETES_VERSION}/kubernetes-server-linux-{{arch}}.tar.gz"
)
_ETCD: Final = f"https://github.com/etcd-io/etcd/releases/download/{ETCD_VERSION}"
_DNS: Final = (
    "https://github.com/coredns/coredns/releases/download/v1.14.2/coredns_1.14.2_linux_{arch}.tgz"
)
_OF_KUBERNETES: Final = (
    *("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "kubelet"),
    "kube-proxy",
)

PULUMI_RELEASE: Final = Download(
    f"{_PULUMI}{PULUMI_VERSION}-linux-{{arch}}.tar.gz",
    f"{_PULUMI}{PULUMI_VERSION[1:]}-checksums.txt",
    members=("pulumi", "pulumi-language-python", "pulumi-language-python-exec"),
    x86="x64",
)
PULUMI: Final = GoProgram(
    "pulumi",
    WRAPPERS / "pulumi",
    "github.com/pulumi/pulumi/pkg/v3/cmd/pulumi",
    ldflags=f"-X github.com/pulumi/pulumi/sdk/v3/go/common/version.Version={PULUMI_VERSION}",
    release=PULUMI_RELEASE,
    tags=("disable_grpc_modules", "grpcnotrace"),  # Upstream tags that omit 146 packages.
    scripts=(("github.com/pulumi/pulumi/sdk/v3", "python/cmd/pulumi-language-python-exec"),),
)
PLUGIN_MODULE: Final = "github.com/pulumi/pulumi-kubernetes/provider/v4"
KUBERNETES_PLUGIN: Final = GoProgram(
    "pulumi-resource-kubernetes",
    WRAPPERS / "kubernetes",
    # Pulumi warns on every run if a plugin is older than its SDK. go.mod has the real version.
    ldflags=f"-X {PLUGIN_MODULE}/pkg/version.Version={metadata.version('pulumi-kubernetes')}",
    tags=PULUMI.tags,
)
KUBERNETES: Final = Packages(
    "kubernetes",
    ("kubernetes-server>=1.34", "kubernetes-client", "kubernetes-node", "etcd"),
    (*_OF_KUBERNETES, "etcd"),
    releases=(
        Download(_KUBERNETES, f"{_KUBERNETES}.sha256", _OF_KUBERNETES),
        Download(
            f"{_ETCD}/etcd-{ETCD_VERSION}-linux-{{arch}}.tar.gz", f"{_ETCD}/SHA256SUMS", ("etcd",)
        ),
    ),
)
SERVERS: Final = Packages(
    "servers",
    ("traefik=3.7", "postgresql=18", "redis-server=8", "restic>=0.18", "rclone>=1.70"),
    (
        *("traefik", "restic", "rclone", "redis-server", "redis-cli", "redis-check-aof"),
        *("postgres", "initdb", "pg_ctl", "pg_isready", "pg_dump", "pg_restore", "psql"),
        *("createdb", "createuser", "dropdb"),
    ),
)
PRODUCTION: Final = (KUBERNETES, SERVERS)
"""The tools that every rehearsal needs, besides Pulumi."""

REGISTRY: Final = Packages(
    "registry", ("gitea>=1.25", "docker-buildx>=0.26"), ("gitea", "docker-buildx")
)
BUILDKITD: Final = GoProgram(  # A newer one needs a module that the public proxy does not have.
    "buildkitd",
    WRAPPERS / "buildkit",
    "github.com/moby/buildkit/cmd/buildkitd",
    ldflags="-X github.com/moby/buildkit/version.Version=v0.25.2",
    tags=("osusergo", "netgo", "grpcnotrace"),
)
DNS: Final = Packages(
    "dns", ("coredns",), ("coredns",), releases=(Download(_DNS, f"{_DNS}.sha256", ("coredns",)),)
)
POLICIES: Final = GoProgram("kube-router", WRAPPERS / "policies")
IMAGES: Final = (REGISTRY, BUILDKITD, DNS, POLICIES)
"""The additional tools for `make rehearse IMAGES=1`."""

WORKFLOWS: Final = Packages("workflows", ("act", "actionlint"), ("act", "actionlint"))
PYTHON: Final = Packages("python", ("python=3.14",), ("python3.14",))
MINIFLUX: Final = GoProgram("miniflux", WRAPPERS / "miniflux", "miniflux.app/v2")
TESTS: Final = (WORKFLOWS, PYTHON, MINIFLUX)
"""The tools that only tests use."""

OF_CONDA: Final = (KUBERNETES, SERVERS, REGISTRY, DNS, WORKFLOWS, GO, PYTHON)
RELEASES: Final = (PULUMI_RELEASE, *KUBERNETES.releases, *DNS.releases)


def path() -> str:
    """Return PATH with the rehearsal's tools first."""
    folders = [*(str(part.bin) for part in PRODUCTION), *os.get_exec_path()]
    return os.pathsep.join(dict.fromkeys(folders))


def traefik_drops_queries() -> bool:
    """Return whether Traefik can omit query strings from its access log (since 3.7.3)."""
    return numbers(SERVERS.version("traefik")) >= [3, 7, 3]


def other_versions() -> str:
    """Return a notice listing versions that differ from production, or "" if none do."""
    versions = (
        ("Kubernetes", KUBERNETES.version("kubernetes-server"), KUBERNETES_VERSION[1:]),
        ("etcd", KUBERNETES.version("etcd"), ETCD_VERSION[1:]),
        ("Traefik", SERVERS.version("traefik"), TRAEFIK_VERSION),
    )
    others = [
        f"{name} {rehearsed} instead of {real}"
        for name, rehearsed, real in versions
        if rehearsed not in ("", real)
    ]
    return f"These versions differ from production: {', '.join(others)}." if others else ""
