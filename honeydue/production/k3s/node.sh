#!/usr/bin/env bash
# Prepares a node to run K3s. systemd runs these steps before every start of K3s, and retries after
# a failure, so each step is idempotent:
#
#   metadata  blocks pods from reading the user_data, which contains the cluster's keys
#   install   downloads the K3s binary and verifies its checksum
#   network   configures the private interface if necessary, and passes its name to flannel
#   join      waits for a reachable manager and joins it; only the bootstrap node may create a
#             new cluster
#
# One more step runs in the background at every boot, and is retried until it succeeds:
#
#   packages  installs any missing Ubuntu packages
#
# Settings come from /etc/honeydue/node.env. HONEYDUE_ROOT is a prefix of every path, for tests.
set -euo pipefail

root="${HONEYDUE_ROOT:-}"
# shellcheck source=/dev/null  # written by cloud-init beside this file
. "$root/etc/honeydue/node.env"

ca="$root/var/lib/rancher/k3s/server/tls/server-ca.crt"
drop_ins="$root/etc/rancher/k3s/config.yaml.d"
db="$root/var/lib/rancher/k3s/server/db"
metadata_ipv4=169.254.169.254
metadata_ipv6=fe80::a9fe:a9fe # on the public NIC's link; cloud-init tries it first

log() { printf '%s honeydue: %s\n' "$(date -u +%FT%TZ)" "$*"; }
die() {
  log "$*" >&2
  exit 1
}

# --- metadata ------------------------------------------------------------------------------------

# The raw table is evaluated before all rules of K3s, flannel and the network policy controller, and
# nothing else uses it. A reboot clears it, but pods only start after K3s. PREROUTING matches pods;
# OUTPUT matches host processes and hostNetwork pods. Root is allowed until the `network` step,
# because the tools that set up the private NIC (such as Hetzner's own network scripts) may query
# the metadata service. cloud-init fetches its own data before network-online.target, and so before
# K3s starts. Afterwards root is blocked too, because Traefik is exposed to the internet and runs as
# root on the host network.
block_metadata() {
  drop_metadata PREROUTING
  drop_metadata OUTPUT -m owner ! --uid-owner 0
}

drop_metadata() {
  local chain="$1"
  shift
  insert_rule iptables "$chain" -d "$metadata_ipv4" "$@" -j DROP
  insert_rule ip6tables "$chain" -d "$metadata_ipv6" "$@" -j DROP
}

insert_rule() {
  local tables="$1"
  shift
  "$tables" -w -t raw -C "$@" 2>/dev/null || "$tables" -w -t raw -I "$@"
}

# --- install -------------------------------------------------------------------------------------

install_k3s() {
  local target="$root/usr/local/bin/k3s" download="$root/usr/local/bin/.k3s.download"
  if [ -x "$target" ] && is_k3s "$target"; then return; fi
  mkdir -p "$(dirname "$target")"
  log "downloading K3s $K3S_VERSION"
  # Retry after 30 s below 100 kB/s. curl can discard a partial download only with --output.
  curl --fail --silent --show-error --location --retry 5 --retry-connrefused \
    --connect-timeout 30 --speed-limit 100000 --speed-time 30 --output "$download" \
    "https://github.com/k3s-io/k3s/releases/download/${K3S_VERSION/+/%2B}/k3s"
  if ! is_k3s "$download"; then
    rm -f "$download"
    die "the K3s binary does not match sha256 $K3S_SHA256: not installed"
  fi
  chmod 0755 "$download"
  ln -sf k3s "$root/usr/local/bin/kubectl"
  ln -sf k3s "$root/usr/local/bin/crictl"
  # This is last, so that an interrupted installation is repeated.
  mv "$download" "$target"
}

is_k3s() { printf '%s  %s\n' "$K3S_SHA256" "$1" | sha256sum --check --status; }

# --- network -------------------------------------------------------------------------------------

# Hetzner starts a server before its private NIC is attached, and the NIC's name differs by type.
find_private_interface() {
  local interface="" waited=0
  while :; do
    interface="$(ip -4 -o addr show to "$PRIVATE_IP/32" | awk 'NR == 1 { print $2 }')"
    [ -z "$interface" ] || break
    [ "$waited" -lt "$NETWORK_SECONDS" ] || die "no interface has $PRIVATE_IP after $waited s"
    [ "$waited" -ne 10 ] || configure_private_interface
    [ $((waited % 30)) -ne 0 ] || log "waiting for the private address $PRIVATE_IP"
    pause 2
    waited=$((waited + 2))
  done
  # Hetzner's private networks have an MTU of 1450. flannel subtracts its own 50 bytes from this.
  if [ "$(cat "$root/sys/class/net/$interface/mtu")" -gt 1450 ]; then
    ip link set dev "$interface" mtu 1450
  fi
  mkdir -p "$drop_ins"
  printf 'flannel-iface: %s\n' "$interface" >"$drop_ins/10-network.yaml"
  log "private address $PRIVATE_IP is on $interface"
  drop_metadata OUTPUT # now block root too; see block_metadata
}

# cloud-init misses an interface that is attached after it has started. networkd uses the first
# file that matches an interface, so one that cloud-init has configured is not affected.
configure_private_interface() {
  log "configuring the private interface with DHCP"
  mkdir -p "$root/etc/systemd/network"
  printf '%s\n' '[Match]' 'Name=en*' '[Link]' RequiredForOnline=no '[Network]' DHCP=ipv4 \
    '[DHCPv4]' UseMTU=yes UseDNS=no UseHostname=no RouteMetric=2048 \
    >"$root/etc/systemd/network/90-private.network"
  networkctl reload
}

# --- join ----------------------------------------------------------------------------------------

# If etcd data exists, K3s resumes from it and ignores `server` and `cluster-init`. A tombstone
# means that this node was removed from etcd. Move that data aside and rejoin, or the first node
# would create a new cluster.
join_or_bootstrap() {
  if [ -d "$db/etcd/member/wal" ]; then
    if [ ! -e "$db/etcd/tombstone" ]; then return; fi
    rm -rf "$db/etcd.removed"
    mv "$db/etcd" "$db/etcd.removed"
  fi
  rm -f "$drop_ins/20-join.yaml"
  until join_any; do
    if [ "$FOUNDER" = true ]; then
      log "this is the first node of a new cluster: bootstrapping it"
      return
    fi
    pause 5
  done
}

# `k3s agent` discovers the other managers through this one, and caches them. It uses that cache
# only if `server` is unchanged (K3s, pkg/agent/loadbalancer/config.go).
join_as_agent() {
  until join_any || [ -e "$drop_ins/20-join.yaml" ]; do pause 5; done
}

# Join the first manager that responds with a certificate signed by this cluster's CA.
join_any() {
  local peer
  for peer in $PEERS; do
    if [ "$(curl --silent --max-time 10 --cacert "$ca" "https://$peer:6443/ping")" = pong ]; then
      printf 'server: https://%s:6443\n' "$peer" >"$drop_ins/20-join.yaml"
      if [ "$AGENT" = false ]; then echo 'cluster-init: false' >>"$drop_ins/20-join.yaml"; fi
      log "joining the cluster through $peer"
      return 0
    fi
  done
  log "no manager is reachable ($PEERS)"
  return 1
}

# --- packages ------------------------------------------------------------------------------------

# The current image includes curl and iptables. Without them, the other steps would fail and be
# retried until this one has finished.
install_packages() {
  local package status missing=()
  for package in curl iptables unattended-upgrades; do
    status="$(dpkg-query --show --showformat "\${Status}" "$package" || true)"
    [[ "$status" == *" ok installed" ]] || missing+=("$package")
  done
  export DEBIAN_FRONTEND=noninteractive
  # After an interrupted installation, apt refuses to run until dpkg has. dpkg fails on a partly
  # unpacked package, which apt then repairs.
  dpkg --configure --pending || true
  if [ "${#missing[@]}" -eq 0 ]; then return; fi
  apt-get -o Acquire::http::Timeout=30 update
  apt-get -o Acquire::http::Timeout=30 install --yes --fix-broken "${missing[@]}"
  # dpkg does not flush the configuration files that a package generates.
  sync
}

# -------------------------------------------------------------------------------------------------

pause() { sleep "${HONEYDUE_PAUSE:-$1}"; }

case "${1:-}" in
  metadata) block_metadata ;;
  install) install_k3s ;;
  network) find_private_interface ;;
  join) if [ "$AGENT" = true ]; then join_as_agent; else join_or_bootstrap; fi ;;
  packages) install_packages ;;
  *) die "usage: node.sh metadata|install|network|join|packages" ;;
esac
