"""honeyDue's production, in the order in which it comes to life."""

import pulumi

from honeydue import providers
from honeydue.cloudflare.edge import Edge, EdgeArgs
from honeydue.cloudflare.ranges import ranges
from honeydue.hetzner.addresses import Addresses, AddressesArgs
from honeydue.hetzner.node_pool import Nodes, NodesArgs
from honeydue.k3s.access import Access
from honeydue.k3s.pki import Pki, PkiArgs
from honeydue.kubernetes import provider
from honeydue.kubernetes.application import Application, ApplicationArgs
from honeydue.kubernetes.coredns import CoreDns
from honeydue.kubernetes.kubeconfigs import Kubeconfigs
from honeydue.release import Release, ReleaseArgs
from honeydue.settings import load

settings = load()
cluster, protect = settings.cluster, settings.protect
vendors = providers.connect(settings.hcloud_token, settings.cloudflare_token)
options = pulumi.ResourceOptions(providers=vendors.all)
cidrs = ranges(vendors.cloudflare)

release = Release("release", ReleaseArgs(settings=settings), options)
pki = Pki("cluster", PkiArgs(protect=protect), options)
addresses_args = AddressesArgs(cluster=cluster, labels=settings.labels, protect=protect)
addresses = Addresses("addresses", addresses_args, options).nodes
edge = Edge("edge", EdgeArgs(settings=settings, addresses=addresses), options)
access = Access(cluster, addresses, pki)
nodes_args = NodesArgs(settings=settings, addresses=addresses, pki=pki, access=access, cidrs=cidrs)
nodes = Nodes("nodes", nodes_args, options)

identity = settings.cluster_identifier
kubernetes = provider.connect("kubernetes", access.context, identity, nodes.ready)
cluster_options = provider.inside(kubernetes, *vendors.all, deleted_with=nodes)
kubeconfigs = Kubeconfigs("kubeconfigs", settings.kubeconfigs, pki, access, cluster_options)
CoreDns("coredns", len(cluster.nodes), cluster_options)
application_args = ApplicationArgs(
    settings=settings, release=release, edge=edge, access=access, nodes=nodes, cidrs=cidrs
)
Application("honeydue", application_args, cluster_options)

pulumi.export("nodes", {node.name: {"ipv4": node.ipv4, "ipv6": node.ipv6} for node in addresses})
pulumi.export("adminKubeconfig", access.admin)  # of the verbs
for person, kubeconfig in kubeconfigs.texts.items():
    pulumi.export(f"kubeconfig-{person}", kubeconfig)
pulumi.export("urls", edge.urls)
pulumi.export("images", release.images)
pulumi.export("release", settings.release)
pulumi.export("build", settings.build)
