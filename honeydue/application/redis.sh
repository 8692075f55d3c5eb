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

# A master that ends without FAILOVER waits until its replica has everything. One on a lost node
# leaves what has arrived.
follow() {
  until replication role:master; do
    if ! timeout 2 redis-cli -e -h "$1" PING > /dev/null 2>&1 && ! others | grep -qxF "$1"; then
      redis-cli REPLICAOF NO ONE > /dev/null 2>&1 || true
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
  if echo y | redis-check-aof --fix "$MANIFEST" > /dev/null 2>&1; then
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
      follow "$(cat master)" &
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
