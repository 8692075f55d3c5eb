"""Declares the production stack, in the order in which its parts are created."""

from honeydue import fast_imports
from honeydue.clients.pulumi import state

state.start_reading()  # Runs in the background during the imports, which take seconds.

with fast_imports():
    import pulumi
    import pulumi_command
    import pulumi_random
    import pulumi_tls

    from honeydue.alerts.heartbeat import Heartbeat, HeartbeatArgs
    from honeydue.application.application import Application, ApplicationArgs
    from honeydue.clients.pulumi.cli import warn_of_a_newer_cli
    from honeydue.clients.pulumi.internals import hide_abandoned_program
    from honeydue.clients.registry import read_only_credentials
    from honeydue.cloudflare.edge import Edge, EdgeArgs
    from honeydue.cloudflare.fetch_ranges import ranges
    from honeydue.cloudflare.provider import cloudflare_provider
    from honeydue.hetzner.addresses import Addresses, AddressesArgs
    from honeydue.hetzner.nodes import Nodes, NodesArgs
    from honeydue.hetzner.outage import nodes_out_of_dns, require_usable_cluster
    from honeydue.hetzner.provider import hetzner_provider
    from honeydue.images.images import Images
    from honeydue.k3s.pki import Pki
    from honeydue.kubernetes import provider
    from honeydue.kubernetes.access import Access
    from honeydue.kubernetes.coredns import CoreDns
    from honeydue.kubernetes.kubeconfigs import Kubeconfigs, KubeconfigsArgs
    from honeydue.moving import standby
    from honeydue.release.run.inputs import read_plan
    from honeydue.release.run.run import ReleaseRun
    from honeydue.release.verification.smoke_test import public_urls

hide_abandoned_program()
warn_of_a_newer_cli()
plan = read_plan()
settings = plan.settings
require_usable_cluster(settings.cluster)
on_standby = standby.read(settings)
release = ReleaseRun(plan, on_standby.hosts, on_standby.expected)
cluster = settings.cluster
labels = settings.labels
protect = settings.protect

# No resource changes until this run has a pending revision in the release history.
started = release.start()

# Pulumi.yaml disables default providers, so ambient credentials are never used.
providers = [
    hetzner_provider(settings.hcloud_token, started),
    cloudflare_provider(settings.cloudflare_token, started),
    pulumi_tls.Provider("tls"),
    pulumi_random.Provider("random"),
    pulumi_command.Provider("command"),
]
options = pulumi.ResourceOptions(providers=providers)
cloudflare_cidrs = ranges()

# Images, keys and addresses. None of them needs a server.
images = Images(
    "release",
    settings,
    plan.release.digests,
    options,
    may_build=not plan.operation.is_rollback,
    must_pass_scan=not plan.operation.is_rebuild,
)
pki = Pki("cluster", protect=protect, opts=options)
addresses_args = AddressesArgs(cluster=cluster, labels=labels, protect=protect)
addresses = Addresses("addresses", addresses_args, options).nodes
access = Access(cluster, addresses, pki)

# The Cloudflare zone.
edge_args = EdgeArgs(
    dns=settings.dns,
    hosts=settings.hosts,
    token=settings.cloudflare_token,
    stack=settings.stack,
    cluster=cluster.name,
    operator_cidrs=settings.operator.api_cidrs,
    shared=bool(settings.move),
    parked=on_standby.hosts,
)
edge = Edge("edge", edge_args, options)

# The Hetzner servers, which become the K3s nodes.
nodes_args = NodesArgs(
    cluster=cluster,
    labels=labels,
    protect=protect,
    token=settings.hcloud_token,
    operator=settings.operator,
    k3s=settings.k3s,
    registry=read_only_credentials(settings),
    addresses=addresses,
    pki=pki,
    api=access.api,
    running=access.nodes,
    cloudflare_cidrs=cloudflare_cidrs,
)
nodes = Nodes("nodes", nodes_args, options)

# The objects in the cluster.
identifier = settings.cluster_identifier
ready = release.enter_cluster(access.api, nodes.ready)
kubernetes = provider.connect("kubernetes", access.provider_kubeconfig, identifier, ready)
in_cluster = provider.inside(kubernetes, *providers, deleted_with=nodes)
kubeconfigs_args = KubeconfigsArgs(people=settings.kubeconfigs, pki=pki)
kubeconfigs = Kubeconfigs("kubeconfigs", kubeconfigs_args, in_cluster)
CoreDns("coredns", len(cluster.nodes), in_cluster)

# The application: the backup, the migration, and the rollout of every service.
application_args = ApplicationArgs(
    settings=settings,
    images=images,
    steps=release,
    origin=edge.origin,
    api=access.api,
    running=access.nodes,
    cloudflare_cidrs=cloudflare_cidrs,
    stopped=on_standby.stopped,
)
application = Application("honeydue", application_args, in_cluster)

# The DNS records are created last, once the nodes serve traffic.
dead_nodes = nodes_out_of_dns(settings, release.node_readiness)
edge.route_traffic(addresses, nodes.servers, after=application.serving, down=dead_nodes)

# The heartbeat, which alerts the operator.
people = {user.name: access.kubeconfig(user) for user in kubeconfigs.users}
heartbeat_args = HeartbeatArgs(
    settings=settings, kubeconfigs=people, parked=on_standby.hosts, after=[application, edge]
)
Heartbeat("heartbeat", heartbeat_args, in_cluster)

# Run the smoke test, record the revision, and prune old revisions.
release.finish()

# Pulumi prints the outputs below any error, so they take few lines.
pulumi.export(
    "nodes", {node.name: pulumi.Output.concat(node.ipv4, " ", node.ipv6) for node in addresses}
)
pulumi.export("adminKubeconfig", access.admin_kubeconfig)  # used by `ops`
for person, kubeconfig in people.items():
    pulumi.export(f"kubeconfig-{person}", kubeconfig)
pulumi.export("urls", " ".join(public_urls(settings.services)))
