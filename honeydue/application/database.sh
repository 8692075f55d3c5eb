#!/bin/sh
# The steps of the database's backups. Each runs in a container of its own, in $HOME:
#
#   dump      PostgreSQL → the file `database`
#   store     `database` → the bucket; deletes what is too old there
#   fetch     the bucket → `database`, and `rows` from the last test
#   test      restores it into a PostgreSQL that ends with the pod, and compares its rows with `rows`
#   record    checks what restic has in the bucket, and adds `rows`
#   restore   restores it as the new database $INTO, on $SERVER (host:port) if that is set
#
# `sh` is BusyBox's, which knows pipefail.
# shellcheck disable=SC3040
set -euo pipefail
cd "$HOME"
printf %s "${CA-}" > ca.pem

# Only process 1 gets Kubernetes' SIGTERM. It passes it on, and the step ends after its program.
if [ $$ = 1 ]; then
  trap 'trap "" TERM; kill 0; wait; exit 143' TERM
  busybox sh "$0" "$@" &
  wait $!
  exit
fi
trap 'exit 143' TERM

ask() { psql --no-psqlrc --quiet --tuples-only --no-align --set=ON_ERROR_STOP=1 "$@"; }

# The SQL of one section of the dump. Two settings of its head would fail: older servers
# lack transaction_timeout, and with an empty search path a generated column's function may not find
# what it calls. From there on `cat` passes everything on: users' data is never searched or changed.
sql() {
  pg_restore --no-owner --no-privileges --section="$1" --file=- database | {
    while IFS= read -r line; do
      case $line in
        *transaction_timeout* | *search_path*) ;;
        "SET row_security = off;") break ;;
        *) printf '%s\n' "$line" ;;
      esac
    done
    cat
  }
}

# Every row has to come back. A vendor's extension, publication or role may not, and is listed.
fill() {
  sql pre-data | ask --dbname="$1" --output=/dev/null --set=ON_ERROR_STOP=0 --echo-errors
  sql data | ask --dbname="$1" --output=/dev/null
  sql post-data | ask --dbname="$1" --output=/dev/null --set=ON_ERROR_STOP=0 --echo-errors
}

case $1 in
  dump)
    # A pooler would give pg_dump's empty search path to the application's next query. It shows by
    # the process id that it tells at the login, which is not the server's.
    ask --command='\conninfo' --command="SELECT 'Backend PID', pg_backend_pid()" > login
    if [ -z "${SESSION_POOLER-}" ] && [ -z "$(sort login | uniq -d)" ]; then
      echo "$PGHOST is a pooler" && exit 1
    fi
    ask --command="SELECT format('%s hides rows from the role %s', oid::regclass, current_user)
      FROM pg_class WHERE row_security_active(oid)" | awk '{ print } END { exit NR > 0 }'
    ask --command="SELECT pg_size_pretty(pg_database_size(current_database()))" > size
    # Uncompressed, so that restic finds what has not changed since yesterday.
    PGAPPNAME=honeydue-backup pg_dump --format=custom --compress=0 --lock-wait-timeout=10min \
      --file=database &
    # A migration would wait until the dump ends, and all readers behind it. So the dump gives way.
    while kill -0 $! 2> /dev/null; do
      sleep 1
      ask --command="SELECT CASE WHEN pg_terminate_backend(dump.pid) THEN 'a migration waited' END
        FROM pg_stat_activity dump, pg_locks waiting WHERE dump.application_name = 'honeydue-backup'
        AND NOT waiting.granted AND dump.pid = ANY (pg_blocking_pids(waiting.pid))" || true
    done
    wait $!
    ;;
  store)
    restic cat config --no-lock > /dev/null || [ $? != 10 ] || restic init # 10: there is none yet
    restic unlock --quiet --remove-all # this pod holds the lease (database_jobs.py)
    restic backup --quiet --stdin --stdin-filename=database --tag="$(cat size)" < database
    restic forget --quiet --group-by=paths --keep-daily=14 --keep-weekly=8 --keep-monthly=12 --prune
    echo "stored: $(cat size)"
    ;;
  fetch)
    restic dump --no-lock --path=/database "${SNAPSHOT:-latest}" /database > database
    if [ "$(restic snapshots --no-lock --quiet --path=/rows)" ]; then
      restic dump --no-lock --path=/rows latest /rows > rows
    fi
    ;;
  test)
    PGHOST=$(mktemp -d) # a socket's path must be short
    export PGHOST PGUSER=postgres PGDATABASE=postgres
    initdb --pgdata=data --username=postgres --auth=trust --encoding=UTF8 --locale=C.UTF-8 \
      --locale-provider=builtin > /dev/null
    pg_ctl --pgdata=data --silent --log=log \
      --options="-c listen_addresses= -c unix_socket_directories=$PGHOST -c fsync=off" start || { cat log; exit 1; }
    trap 'pg_ctl --pgdata=data --silent --mode=immediate stop; rm -r "$PGHOST"' EXIT
    createuser --createdb application # no superuser, as the real one
    export PGUSER=application
    createdb restored
    fill restored
    touch rows
    mv rows before
    echo "SELECT format('SELECT %L, count(*) FROM %s', relid::regclass, relid::regclass)
      FROM pg_stat_user_tables \\gexec" | ask --dbname=restored --username=postgres > rows
    awk -F '|' '{ rows += $2 } END { print "restored " NR " tables with " rows " rows"; exit !NR }' rows
    awk -F '|' 'NR == FNR { now[$1] = $2; next }
      !($1 in now) { print $1 " is gone" }
      $2 - now[$1] >= 10 && now[$1] < $2 / 2 { print $1 " has " now[$1] + 0 " rows, and had " $2 }
    ' rows before | tee lost
    ;;
  record)
    restic unlock --quiet --remove-all
    restic check --quiet
    restic backup --quiet --stdin --stdin-filename=rows --tag="$(cat lost)" < rows
    ;;
  restore)
    [ -z "${SERVER-}" ] || export PGHOST="${SERVER%:*}" PGPORT="${SERVER#*:}"
    # A copy of template1, the default, is refused after the server's collation has changed.
    createdb --template=template0 "$INTO"
    trap 'dropdb "$INTO"' EXIT # what is half done must not look whole
    fill "$INTO"
    trap - EXIT
    echo "$INTO on $PGHOST has all rows. Each ERROR above, if any, is something else that it lacks."
    ;;
esac
