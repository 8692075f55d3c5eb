#!/bin/sh
# Runs Redis in its pod. A new pod takes over from the old one without losing a key:
#
#   start   an empty pod begins as a replica of the Redis that the Service leads to
#   ready   the readiness probe; a replica passes once it has every key
#   stop    the preStop hook; with FAILOVER, the old pod and the new one exchange their roles
#
# The file `master` has that other pod's address until the exchange. The password is REDISCLI_AUTH.
set -eu
cd "$DATA"
MANIFEST=appendonlydir/appendonly.aof.manifest

replication() { redis-cli INFO replication 2> /dev/null | grep -qE "$1"; }

# The addresses of the other ready pods. Silence of the cluster's DNS does not mean that none exists.
others() {
  until getent hosts kubernetes.default.svc.cluster.local > /dev/null; do sleep 1; done
  getent ahosts "$SERVICE" | awk -v own="$POD_IP" '$1 != own && !seen[$1]++ { print $1 }'
}

# Fails when that pod is gone. A pod whose container restarts refuses connections, or loads its file.
# A replica that has no keys yet gives it two minutes, because only that pod has them.
is_there() {
  answer=$(timeout 2 redis-cli -h "$1" PING 2>&1) || true
  if [ "$answer" = PONG ] || others | grep -qxF "$1"; then seen=$(date +%s) && return; fi
  echo "$answer" | grep -qE 'refused|LOADING' && replication master_link_down_since_seconds:-1 &&
    [ $(($(date +%s) - seen)) -lt 120 ]
}

other_master() {
  for peer in $(others); do
    if timeout 2 redis-cli -h "$peer" ROLE 2> /dev/null | grep -qx master; then echo "$peer" && break; fi
  done
}

# A master that ends without FAILOVER waits until its replica has everything. One on a lost node
# leaves what has arrived. Of two new pods, one has become the master, and the other follows it.
follow() {
  seen=$(date +%s)
  until replication role:master; do
    if ! is_there "$(cat master)"; then
      if peer=$(other_master) && [ "$peer" ]; then
        echo "$peer" > master
        redis-cli REPLICAOF "$peer" 6379 > /dev/null 2>&1 || true
      else
        redis-cli REPLICAOF NO ONE > /dev/null 2>&1 || true
      fi
    fi
    sleep 0.2
  done
  rm master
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
    if [ -e "$MANIFEST" ]; then repair; elif [ ! -s master ]; then others | head -n 1 > master; fi
    role=""
    if [ -s master ]; then
      role="replicaof $(cat master) 6379"
      follow &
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
    ;;
  stop)
    sleep "$DNS_SECONDS" # until clients that connect again find the new pod alone
    redis-cli FAILOVER TIMEOUT 5000
    until replication no-failover; do sleep 0.1; done
    ;;
esac
