"""A real Kubernetes cluster shared by the tests in this directory.

Its node boots from the program's user_data. Pods are simulated.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

import pytest

from rehearsal.cluster.clients import Api
from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import Home
from rehearsal.tools import binaries, cache
from tests.support.machines import machine, real_keys, user_data


@pytest.fixture(scope="package")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    home = Home(tmp_path_factory.mktemp("kubernetes"))
    cache.make(*binaries.PRODUCTION)
    # An address unique to this process, below the range that rehearsals use.
    address = f"127.34.{os.getpid() // 254 % 256}.{1 + os.getpid() % 254}"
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
