"""Who may use `kubectl`: a certificate for each person, and one object that lets them in.

Kubernetes cannot revoke a certificate, and lets in one of the group `system:masters` whatever its
rules say. So that one is only for Pulumi and `python -m ops`, which read it from the state. A
person's certificate names a group that belongs to this one key. Who is not in the list of these
groups any more is refused at once, and no older settings or snapshot can let an old key in again:
`up` makes a new one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import pulumi
import pulumi_tls as tls

from honeydue.k3s.access import Access
from honeydue.k3s.kubeconfig import group
from honeydue.k3s.pki import Pki, client_certificate
from honeydue.kubernetes.objects import KubernetesObject
from honeydue.kubernetes.provider import remove_copies

ONE_YEAR: Final = 365 * 24  # hours, as K3s's own kubeconfig


class Kubeconfigs(pulumi.ComponentResource):
    texts: dict[str, pulumi.Output[str]]
    """Person → their kubeconfig."""

    def __init__(
        self,
        name: str,
        people: Mapping[str, int],
        pki: Pki,
        access: Access,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__("honeydue:kubernetes:Kubeconfigs", name, None, opts)
        self._pki, self._child = pki, pulumi.ResourceOptions(parent=self)
        groups, self.texts = [], {}
        for person, number in people.items():
            # With the number in its name, a new key does not wait for the old one to be deleted.
            named, certificate, key = self._person(f"{name}-{person}-{number}", person)
            groups.append(named)
            self.texts[person] = access.kubeconfig(person, certificate, key)
        binding = KubernetesObject(
            "rbac.authorization.k8s.io/v1:ClusterRoleBinding",
            name,
            metadata={"name": "honeydue-kubeconfigs"},
            roleRef={
                "apiGroup": "rbac.authorization.k8s.io",
                "kind": "ClusterRole",
                "name": "cluster-admin",
            },
            subjects=[
                {"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": each}
                for each in groups
            ],
            opts=self._child,
        )
        # By now the plugin has started.
        pulumi.Output.all(access.context, binding.urn).apply(lambda found: remove_copies(found[0]))
        self.register_outputs({})

    def _person(
        self, name: str, person: str
    ) -> tuple[pulumi.Output[str], pulumi.Output[str], pulumi.Output[str]]:
        """Group, certificate and key."""
        key = tls.PrivateKey(f"{name}-key", algorithm="ECDSA", ecdsa_curve="P256", opts=self._child)
        its_group = key.public_key_pem.apply(lambda public: group(person, public))
        certificate = client_certificate(
            name,
            user=person,
            group=its_group,
            key=key,
            ca_key=self._pki.files["client-ca.key"],
            ca=self._pki.files["client-ca.crt"],
            hours=ONE_YEAR,
            opts=self._child,
        )
        return its_group, certificate, pulumi.Output.secret(key.private_key_pem)
