"""The leader election of K3s's etcd controllers, which run on only one manager at a time."""

from datetime import UTC, datetime
from typing import Final

from rehearsal.cluster.clients import Api, now

LEASES: Final = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
NAME: Final = "k3s-etcd"
SECONDS: Final = 45  # as in K3s


def acquire(api: Api, node: str) -> bool:
    """Take or renew the lease, unless another node holds it. Raises Unreachable or Refused."""
    spec = {
        "holderIdentity": node,
        "leaseDurationSeconds": SECONDS,
        "renewTime": now("%Y-%m-%dT%H:%M:%S.%fZ"),
    }
    lease = api.get(f"{LEASES}/{NAME}")
    if lease is None:
        return api.create(LEASES, {"metadata": {"name": NAME}, "spec": spec})
    age = datetime.now(UTC) - datetime.fromisoformat(lease["spec"]["renewTime"])
    if lease["spec"]["holderIdentity"] != node and age.total_seconds() < SECONDS:
        return False
    api.call("PUT", f"{LEASES}/{NAME}", lease | {"spec": spec})  # It fails if another was faster.
    return True
