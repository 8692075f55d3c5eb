"""The fixtures that several test directories use. tests/conftest.py loads them."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path

import httpx
import httpx2
import pytest

from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from rehearsal.cluster.clients import Api
from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import Home
from rehearsal.registry.fake import FakeRegistry
from rehearsal.registry.service import Forge, why_not
from rehearsal.tools import binaries, cache, pulumi
from tests.support.hetzner_cloud import Running
from tests.support.machines import machine, real_keys, user_data
from tests.support.ports import free_port
from tests.support.program import Vendors, fake_vendors
from tests.support.workspace import Workspace


@pytest.fixture(autouse=True, scope="session")
def _parse_each_url_once() -> Iterator[None]:
    """Cache the HTTP clients' URL parsers, which take as long as a fake needs to respond.

    Their results are immutable, and the tests request the same few URLs again and again.
    """
    with pytest.MonkeyPatch.context() as patch:
        for module in (httpx._urls, httpx2._urls):
            patch.setattr(module, "urlparse", lru_cache(maxsize=4096)(module.urlparse))
        yield


@pytest.fixture(scope="session")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide a directory that contains the real `pulumi` binary."""
    home = Home(tmp_path_factory.mktemp("home"))
    pulumi.install(home)
    return home.programs


@pytest.fixture(scope="session")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Provide the Kubernetes that component tests share. It may have other tests' objects."""
    with _kubernetes(tmp_path_factory.mktemp("kubernetes"), block=34) as text:
        yield text


@pytest.fixture(scope="module")
def own_kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Provide a new Kubernetes, for a file whose tests read or restrict the whole cluster."""
    with _kubernetes(tmp_path_factory.mktemp("kubernetes"), block=35) as text:
        yield text


@contextmanager
def _kubernetes(folder: Path, block: int) -> Iterator[str]:
    """Boot a real one-node Kubernetes from the program's user_data. Its pods are simulated.

    Its address is in 127.`block`.0.0/16, which must be below the ranges that rehearsals use.
    """
    home = Home(folder)
    cache.make(*binaries.PRODUCTION)
    address = f"127.{block}.{os.getpid() // 254 % 256}.{1 + os.getpid() % 254}"
    cluster = LocalDatacenter(home)
    cluster.start(machine(user_data(address=address, keys=real_keys()), address))
    try:
        console = home.nodes / "101" / "console.log"
        while not home.kubeconfig.exists():
            assert not console.exists() or "failed: " not in console.read_text()
            time.sleep(0.1)
        text = home.kubeconfig.read_text()
        account = "/api/v1/namespaces/{}/serviceaccounts/default"
        while not all(Api.of(text).get(account.format(n)) for n in ("default", "kube-system")):
            time.sleep(0.1)
        yield text
    finally:
        cluster.close()


@pytest.fixture
def workspace(tmp_path: Path) -> Iterator[Workspace]:
    listener = Listener(FakeRegistry(tmp_path / "workspace/registry").wsgi_app).start()
    yield Workspace(tmp_path / "workspace", listener.url)
    listener.stop()


@pytest.fixture(scope="session")
def forge_home(tmp_path_factory: pytest.TempPathFactory) -> Home:
    return Home(tmp_path_factory.mktemp("forge"))


@pytest.fixture(scope="session")
def forge(forge_home: Home) -> Iterator[Forge]:
    """Provide Gitea, BuildKit and the base image. Tests may only add images."""
    if reason := why_not():
        pytest.skip(reason)
    cache.make(binaries.SERVERS, *binaries.IMAGES)
    running = Forge(forge_home, free_port())
    try:
        running.start()
        assert running.build_args
        yield running
    finally:
        running.stop()
        shutil.rmtree(forge_home.registry)


@pytest.fixture
def vendors() -> Iterator[Vendors]:
    with fake_vendors() as fakes:
        yield fakes


@pytest.fixture
def hetzner(vendors: Vendors) -> Running:
    return vendors.hetzner


@pytest.fixture
def cloudflare(vendors: Vendors) -> FakeCloudflare:
    return vendors.cloudflare
