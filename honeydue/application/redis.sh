#!/bin/sh
# Runs Redis in its pod. A new pod takes over from the old one without losing a key:
#
#   start   an empty pod replicates the old one, or copies its files if that one cannot run
#   ready   the readiness probe; a replica passes once it has every key
#   stop    the preStop hook; it ends when FAILOVER has made the new pod the master
#   files   the sidecar, which offers this pod's files even while Redis crashes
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

# Prints all other pods, Ready or not. An answer without this pod is too old, or is none at all.
peers() {
  until pods=$(addresses "$PEERS") && echo "$pods" | grep -qxF "$POD_IP"; do sleep 0.5; done
  echo "$pods" | grep -vxF "$POD_IP" || true
}

# A network policy that does not know this pod yet refuses it, too.
state_of() {
  case $(timeout 2 redis-cli -h "$1" ROLE 2>&1) in
    master*) echo master ;;
    slave*) echo replica ;;
    *refused* | *reset* | *closed*) echo down ;;
    *) echo silent ;;
  esac
}

other_master() {
  for other in $(peers); do
    if [ "$(state_of "$other")" = master ]; then echo "$other" && return; fi
  done
  return 1
}

# Puts that pod's files into the folder `copied`. It leaves `incoming/none` when that pod has none.
copy_files() {
  rm -rf incoming
  mkdir incoming
  timeout 240 nc -w 2 "$1" "$FILES_PORT" -e sh "$0" receive 2> /dev/null || true
  [ -e incoming/end ] && mv incoming/appendonlydir copied && echo "the files of $1 are copied"
}

# Returns with `master`, with `copied`, or when no other pod has data.
find_data() {
  echo "asking the cluster's DNS for other pods"
  began=$(now)
  until other_master > master; do
    waiting=""
    for peer in $(peers); do
      if ! has_passed "$began" "$PATIENCE"; then
        waiting=$peer
        continue
      fi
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
      waiting=$peer
    done
    if [ -z "$waiting" ]; then
      echo "empty start: no other pod had its data"
      return
    fi
    if [ "${said-}" != "$waiting" ]; then
      echo "waiting for the data of the pod $waiting. To start empty, delete that pod with --force"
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
        echo "empty start: the old pod went before its keys had arrived" >&3
      fi
      redis-cli REPLICAOF NO ONE
    elif has_passed "$answered" "$PATIENCE" && [ "$(state_of "$master")" = down ]; then
      copy_files "$master" && redis-cli SHUTDOWN NOSAVE && return
    fi || true
    sleep 0.2
  done
  rm -f master unsynced
}

# A power cut can leave zeros at the end of the append-only file. `ops status` reads these lines.
repair() {
  redis-check-aof "$MANIFEST" > /dev/null 2>&1 && return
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

case $1 in
  start)
    trap exit TERM
    [ -e "$MANIFEST" ] || [ -e copied ] || find_data
    if [ -e copied ]; then
      rm -rf appendonlydir master unsynced
      mv copied appendonlydir
    fi
    [ ! -e "$MANIFEST" ] || repair
    role=""
    if [ -s master ]; then
      role="replicaof $(cat master) 6379"
      follow 3>&1 > /dev/null 2>&1 &
    fi
    exec redis-server "${0%/*}/redis.conf" - << END
requirepass $REDISCLI_AUTH
masterauth $REDISCLI_AUTH
replica-announce-ip $POD_IP
$role
END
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
      redis-cli FAILOVER TIMEOUT 5000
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
