#!/usr/bin/env bash
# Brings one node from a fresh disk to a running K3s. systemd runs it before every start of K3s,
# so each step looks first and does only what is missing, and a failed step is simply tried again:
#
#   metadata  no pod may read this machine's user_data, which holds the cluster's keys
#   install   K3s's binary, by version and checksum
#   network   configures the private interface if necessary, and tells flannel its name
#   join      joins any manager that answers, and waits for one; only the first node of a new cluster
#             founds it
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
metadata_ipv6=fe80::a9fe:a9fe # on the public NIC's link; cloud-init asks here first

log() { printf '%s honeydue: %s\n' "$(date -u +%FT%TZ)" "$*"; }
die() {
  log "$*" >&2
  exit 1
}

# --- metadata ------------------------------------------------------------------------------------

# The raw table comes before everything that K3s, flannel and its policy controller write, and
# nobody else uses it; a reboot empties it, and pods come only after K3s. PREROUTING sees pods;
# OUTPUT sees this machine's own processes and pods with hostNetwork. Of those only root's may pass,
# and only until the private NIC is set up (`network`): whatever of the image does that (cloud-init's
# hot-plug, Hetzner's scripts) is root and may ask the service. cloud-init itself has asked before: at
# each boot it has its data before network-online.target, and K3s comes after. Later no one needs it,
# and Traefik, which the internet talks to, is root in the host's network.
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
  curl --fail --silent --show-error --location --retry 5 --retry-connrefused \
    "https://github.com/k3s-io/k3s/releases/download/${K3S_VERSION/+/%2B}/k3s" >"$download"
  if ! is_k3s "$download"; then
    rm -f "$download"
    die "K3s's binary has another sha256 than $K3S_SHA256: not installed"
  fi
  chmod 0755 "$download"
  mv "$download" "$target"
  ln -sf k3s "$root/usr/local/bin/kubectl"
  ln -sf k3s "$root/usr/local/bin/crictl"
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
  # Hetzner's private networks carry 1450 bytes; flannel takes its own 50 from what it finds here.
  if [ "$(cat "$root/sys/class/net/$interface/mtu")" -gt 1450 ]; then
    ip link set dev "$interface" mtu 1450
  fi
  mkdir -p "$drop_ins"
  printf 'flannel-iface: %s\n' "$interface" >"$drop_ins/10-network.yaml"
  log "private address $PRIVATE_IP is on $interface"
  drop_metadata OUTPUT # from here on also for root, see above
}

# cloud-init misses an interface that is attached while it installs packages. networkd uses the first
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

# With etcd's data on disk K3s goes on from there, and ignores `server` and `cluster-init`. When this
# node was removed from etcd, K3s has left a tombstone. Then the first node would found a new cluster.
join_or_found() {
  if [ -d "$db/etcd/member/wal" ]; then
    if [ ! -e "$db/etcd/tombstone" ]; then return; fi
    rm -rf "$db/etcd.removed"
    mv "$db/etcd" "$db/etcd.removed"
  fi
  rm -f "$drop_ins/20-join.yaml"
  until join_any; do
    if [ "$FOUNDER" = true ]; then
      log "this is the first node of a new cluster: founding it"
      return
    fi
    pause 5
  done
}

# `k3s agent` asks this manager for the others, and keeps a list of them. It uses that list only with
# the same `server` as before (K3s, pkg/agent/loadbalancer/config.go).
join_as_agent() {
  until join_any || [ -e "$drop_ins/20-join.yaml" ]; do pause 5; done
}

# The first manager whose K3s answers with a certificate of this cluster's CA.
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
  log "no manager answers ($PEERS)"
  return 1
}

# -------------------------------------------------------------------------------------------------

pause() { sleep "${HONEYDUE_PAUSE:-$1}"; }

case "${1:-}" in
  metadata) block_metadata ;;
  install) install_k3s ;;
  network) find_private_interface ;;
  join) if [ "$AGENT" = true ]; then join_as_agent; else join_or_found; fi ;;
  *) die "usage: node.sh metadata|install|network|join" ;;
esac
