#!/bin/sh
# Runs Redis in its pod. A new pod takes over from the old one without losing a key:
#
#   start     an empty pod replicates the old one, or copies its files if that one cannot run,
#             or copies the standby's data if that one is lost
#   ready     the readiness probe; a replica passes once it has every key
#   stop      the preStop hook; it ends when FAILOVER has made the new pod the master
#   files     the sidecar, which offers this pod's files even while Redis crashes
#   standby   a pod of redis-standby. It replicates the pod that clients use, and never serves them
#   synced    the standby's readiness probe
#
# Only a pod that is silent and not Ready counts as lost. The file `master` has the address of the
# pod that this one replicates, and `unsynced` exists until its keys have arrived.
# The password is REDISCLI_AUTH.
set -eu
cd "$DATA"
MANIFEST=appendonlydir/appendonly.aof.manifest

now() { date +%s; }
has_passed() { [ $(($(now) - $1)) -ge "$2" ]; }
replication() { redis-cli INFO replication 2> /dev/null | grep -qE "$1"; }
addresses() { getent ahosts "$1" | awk '!seen[$1]++ { print $1 }'; }
is_ready() { addresses "$SERVICE" | grep -qxF "$1"; }

info_of() { timeout 2 redis-cli -h "$1" INFO 2> /dev/null | tr -d '\r'; }
field() { echo "$2" | sed -n "s/^$1://p"; }
configuration() { basename "$(field config_file "$1")"; }

# Prints a Service's other pods. An answer without this pod is too old, or is none at all.
others_in() {
  until pods=$(addresses "$1") && echo "$pods" | grep -qxF "$POD_IP"; do sleep 0.5; done
  echo "$pods" | grep -vxF "$POD_IP" || true
}
peers() { others_in "$PEERS"; }
standbys() { others_in "$COPIES" | grep -vxF "$(peers && echo "$POD_IP")" || true; }

# A network policy that does not know this pod yet refuses it, too.
state_of() {
  case $(timeout 2 redis-cli -h "$1" ROLE 2>&1) in
    master*) echo master ;;
    slave*) echo replica ;;
    *refused* | *reset* | *closed*) echo down ;;
    *) echo silent ;;
  esac
}

# Prints for how many seconds the replica with this INFO has not heard from its master, if it knows.
silence_in() { field 'master_\(last_io_seconds_ago\|link_down_since_seconds\)' "$1" | grep -v - || true; }

# Sets `standby` to the standby with the newest data, and `about` to its INFO. The standbys that
# cannot tell are in `unanswered`. There are several during a rollout, or when a lost node returns.
find_standby() {
  standby="" about="" unanswered="" newest=1000000000
  for candidate in $(standbys); do
    info=$(info_of "$candidate")
    age=$(silence_in "$info")
    if [ "$(configuration "$info") $(field loading "$info")" != "standby.conf 0" ]; then
      unanswered="$unanswered $candidate"
    elif [ -n "$age$(field 'db[0-9]*' "$info")" ] && [ "${age:=999999999}" -lt "$newest" ]; then
      standby=$candidate about=$info newest=$age
    fi
  done
}

# Succeeds if the standby has moved on to a later master, as when this peer's lost node returns.
is_outdated() {
  followed=$(field master_host "$about")
  [ "${followed:-$1}" != "$1" ] && ! is_ready "$1" &&
    [ "$(field master_replid "$(info_of "$1")")" != "$(field master_replid "$about")" ]
}

# Prints the peer that is the master, and prefers one that clients use.
other_master() {
  unready=""
  for other in $(peers); do
    [ "$(state_of "$other")" = master ] || continue
    if is_ready "$other"; then echo "$other" && return; fi
    find_standby
    is_outdated "$other" || unready=$other
  done
  [ -n "$unready" ] && echo "$unready"
}

# Puts that pod's files into the folder `copied`. It leaves `incoming/none` when that pod has none.
copy_files() {
  rm -rf incoming
  mkdir incoming
  timeout 240 nc -w 2 "$1" "$FILES_PORT" -e sh "$0" receive 2> /dev/null || true
  [ -e incoming/end ] && mv incoming/appendonlydir copied && echo "the files of $1 are copied"
}

# Puts a snapshot of the standby into `copied`. A replica without a master would refuse to send one.
copy_standby() {
  rm -rf incoming
  mkdir incoming
  echo "file appendonly.aof.1.base.rdb seq 1 type b" > "incoming/${MANIFEST#*/}"
  timeout 2 redis-cli -e -h "$standby" REPLICAOF NO ONE > /dev/null &&
    timeout 240 redis-cli -h "$standby" --rdb incoming/appendonly.aof.1.base.rdb > /dev/null 2>&1 &&
    mv incoming copied && echo "the data of the standby $standby is copied"
}

# Succeeds with `copied`. Otherwise it sets `waiting` if a peer may still have the data.
copy_from_peers() {
  silence=$(silence_in "$about")
  for peer in $(peers); do
    is_outdated "$peer" && continue
    if has_passed "$began" "$PATIENCE" || [ "${silence:-0}" -ge "$PATIENCE" ]; then
      case $(state_of "$peer") in
        master) ;;
        silent)
          if ! is_ready "$peer"; then # Perhaps only its Redis hangs.
            copy_files "$peer" && return
            continue
          fi
          ;;
        *)
          copy_files "$peer" && return
          [ -e incoming/none ] && continue
          ;;
      esac
    fi
    waiting=$peer
  done
  return 1
}

# The same for the standbys. An empty start would overwrite their data, so a silent one gets as
# long as Kubernetes takes to evict it.
copy_from_standbys() {
  if [ -n "$standby" ]; then
    waiting=$standby
    copy_standby
    return
  fi
  for peer in $unanswered; do
    if has_passed "$began" "$PATIENCE"; then
      copy_files "$peer" && return
      [ -e incoming/none ] && continue
    fi
    has_passed "$began" $((7 * PATIENCE)) && [ "$(state_of "$peer")" = silent ] || waiting=$peer
  done
  return 1
}

# Returns with `master`, with `copied`, or when no other pod has data.
find_data() {
  echo "asking the cluster's DNS for other pods"
  began=$(now)
  until other_master > master; do
    waiting=""
    find_standby
    copy_from_peers && return
    [ -z "$waiting" ] && copy_from_standbys && return
    if [ -z "$waiting" ]; then
      echo "empty start: no other pod had its data"
      return
    fi
    if [ "${said-}" != "$waiting" ]; then
      echo "waiting for the data of the pod $waiting. To continue without it, delete that pod with --force"
    fi
    said=$waiting
    sleep 0.5
  done
  touch unsynced
}

# A master that ends without FAILOVER first gives its replica everything.
is_gone() {
  peers | grep -qxF "$1" || return 0
  ! is_ready "$1" && has_passed "$answered" "$PATIENCE" && [ "$(state_of "$1")" = silent ]
}

# The old pod's hook does not run while its kubelet is silent. Then this pod asks for the exchange.
take_over_from() {
  if is_ready "$1" || ! is_ready "$POD_IP"; then
    served=$(now)
  elif has_passed "$served" "$DNS_SECONDS"; then
    timeout 2 redis-cli -h "$1" FAILOVER TO "$POD_IP" 6379 TIMEOUT 5000
  fi
}

# Runs beside a replica until it is the master.
follow() {
  answered=$(now)
  served=$(now)
  until replication role:master; do
    master=$(cat master)
    if [ "$(state_of "$master")" = master ]; then
      answered=$(now)
      take_over_from "$master"
    elif peer=$(other_master); then # Of two new pods, the other one has taken over.
      redis-cli -e REPLICAOF "$peer" 6379 && echo "$peer" > master
    elif is_gone "$master"; then
      if [ -e unsynced ] && replication master_link_down_since_seconds:-1; then
        redis-cli SHUTDOWN NOSAVE NOW FORCE # The next start looks for the data again.
        return
      fi
      rm -f unsynced
      redis-cli REPLICAOF NO ONE
    elif has_passed "$answered" "$PATIENCE" && [ "$(state_of "$master")" = down ]; then
      copy_files "$master" && redis-cli SHUTDOWN NOSAVE && return
    fi || true
    sleep 0.2
  done
  rm -f master unsynced
}

# Runs beside the standby. Kubernetes has chosen the pod in the Service, and that pod has started
# from the newest data that it could find.
follow_the_service() {
  sleep "$DNS_SECONDS" # A terminating pod of version 3.0.0 would hand over to any replica.
  while kill -0 $$; do
    for serving in $(addresses "$SERVICE"); do
      if ! replication "^master_host:$serving.$" && [ "$(state_of "$serving")" = master ]; then
        redis-cli REPLICAOF "$serving" 6379 || true
      fi
    done
    sleep 2
  done
}

# Prints the replicas that may become the master, which a standby never does.
successors() {
  for replica in $(redis-cli INFO replication | sed -n 's/^slave[0-9]*:ip=\([^,]*\),.*/\1/p'); do
    if [ "$(configuration "$(info_of "$replica")")" = redis.conf ]; then echo "$replica"; fi
  done
}

is_damaged() { [ -e "$MANIFEST" ] && ! redis-check-aof "$MANIFEST" > /dev/null 2>&1; }

# A power cut can leave zeros at the end of the append-only file. `ops status` reads these lines.
repair() {
  is_damaged || return 0
  rm -rf damaged
  cp -R appendonlydir damaged
  for file in appendonlydir/*.incr.aof; do # During a rewrite there are two.
    echo y | redis-check-aof --fix "$file" > /dev/null 2>&1 || true
  done
  if redis-check-aof "$MANIFEST" > /dev/null 2>&1; then
    echo "damaged file: its end could not be read, and was cut off"
  else
    rm -r appendonlydir
    echo "damaged file: nothing of it could be read, so Redis has started empty"
  fi
}

# Returns with `copied`, or when no standby has data.
wait_for_a_standbys_data() {
  began=$(now)
  while true; do
    waiting=""
    find_standby
    if copy_from_standbys || [ -z "$waiting" ]; then return; fi
    sleep 0.5
  done
}

use_the_copy() {
  [ -e copied ] || return 0
  rm -rf appendonlydir master unsynced
  mv copied appendonlydir
}

serve() {
  exec redis-server "${0%/*}/$1" - << END
requirepass $REDISCLI_AUTH
masterauth $REDISCLI_AUTH
replica-announce-ip $POD_IP
${2-}
END
}

case $1 in
  start)
    trap exit TERM
    use_the_copy
    [ ! -e unsynced ] || rm -rf appendonlydir master unsynced
    [ -e "$MANIFEST" ] || find_data
    use_the_copy
    if is_damaged; then # What a repair cuts off must not be cut off the standby too.
      wait_for_a_standbys_data
      use_the_copy
      repair
    fi
    [ -s master ] || serve redis.conf
    follow > /dev/null 2>&1 &
    serve redis.conf "replicaof $(cat master) 6379"
    ;;
  standby)
    repair
    [ -e "$MANIFEST" ] || touch unsynced
    follow_the_service > /dev/null 2>&1 &
    serve standby.conf
    ;;
  synced)
    redis-cli -e PING > /dev/null
    [ ! -e unsynced ] || replication master_link_status:up
    rm -f unsynced
    ;;
  ready)
    redis-cli -e PING > /dev/null
    replication 'role:master|master_link_status:up'
    rm -f unsynced
    ;;
  stop)
    sleep "$DNS_SECONDS" # until clients that connect again find the new pod alone
    began=$(now)
    while replication 'role:master|failover-in-progress'; do
      for successor in $(successors); do redis-cli FAILOVER TO "$successor" 6379 TIMEOUT 5000; done
      sleep 0.2
      if has_passed "$began" "$PATIENCE" && other_master; then break; fi
      if has_passed "$began" 60 && [ -z "$(peers)" ]; then break; fi # No successor has started.
    done
    ;;
  files)
    trap exit TERM
    while true; do
      nc -l -p "$FILES_PORT" -e timeout 240 sh "$0" send &
      wait $! || sleep 1
    done
    ;;
  send)
    read -r password successor
    [ "$password" = "$REDISCLI_AUTH" ]
    touch none end
    if [ ! -e "$MANIFEST" ] || [ -e unsynced ]; then exec tar -c none; fi
    # Should this Redis start again, it must take no write that its successor would lack.
    echo "$successor" > master
    tar -c appendonlydir end
    ;;
  receive)
    echo "$REDISCLI_AUTH $POD_IP"
    tar -x -C incoming
    ;;
esac
