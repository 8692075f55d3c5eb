#!/bin/sh
# The steps of the database's backups. Each runs in a container of its own, in $HOME:
#
#   dump      PostgreSQL → the file `database`
#   store     `database` → the bucket, tagged with its $PURPOSE; deletes what is too old there
#   fetch     the bucket → `database`, and `rows` from the last test
#   test      restores it into a PostgreSQL that ends with the pod, and compares its rows with `rows`
#   record    checks what restic has in the bucket, and adds `rows`
#   restore   restores it as the new database $INTO, on $SERVER (host:port) if that is set.
#             With $FORCE it stays although it differs from the backup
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

# A pooler would give the settings of our session to the application's next query. Only a session
# of our own has begun with the name that we gave at the login; a pooler sets it afterwards.
refuse_a_pooler() {
  case $PGHOST in *-pooler.*) echo "$PGHOST is a pooler" && exit 1 ;; esac
  name=honeydue-$(head -c 8 /dev/urandom | md5sum | cut -c 1-12)
  own=$(PGAPPNAME=$name ask --command="SELECT count(*) FROM pg_settings
    WHERE name = 'application_name' AND source = 'client' AND setting = '$name'")
  [ "${SESSION_POOLER-}" ] || [ "$own" = 1 ] || { echo "$PGHOST is a pooler" && exit 1; }
}

# CREATE DATABASE and its settings, of a dump. psql's variable :"into" takes the place of its name.
database_sql() {
  pg_restore --create --use-list=/dev/null --no-owner --no-privileges --no-tablespaces --file=- "$1" |
    sed -nE 's/^(CREATE DATABASE|ALTER DATABASE|ALTER ROLE .* IN DATABASE) (("[^"]*")+|[^ ]+) /\1 :"into" /p'
}

# The SQL of the part of the dump that these options choose. Two settings of its head would fail:
# older servers lack transaction_timeout, and with an empty search path a generated column's function
# may not find what it calls. From there on `cat` passes everything on: users' data is never changed.
sql() {
  echo "SET default_transaction_read_only = off;
    SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'transaction_timeout';"
  pg_restore --no-owner --no-tablespaces "$@" --file=- database | {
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

# With the old one's encoding and locale. From template0, because a copy of template1 is refused
# after the server's collation has changed. With $2, another locale will do.
create() {
  database_sql database > settings
  grep '^CREATE' settings | ask --set=into="$1" 2> refusal && return
  cat refusal
  { [ "$2" ] && grep -qiE 'locale|collat|ICU' refusal; } || exit 1
  encoding=$(sed -nE "s/^CREATE.* ENCODING = '([^']*)'.*/\1/p" settings)
  createdb --template=template0 --encoding="$encoding" "$1" 2> /dev/null ||
    createdb --template=template0 --encoding="$encoding" --locale=C --locale-provider=libc "$1"
  echo "$1 has another locale than the backup"
}

# The lines of the dump's table of contents that have one of these types.
entries() { pg_restore --list database | { grep -E "^[0-9]+; [0-9]+ [0-9]+ ($1) " || true; }; }

try() { ask --output=/dev/null --set=ON_ERROR_STOP=0 --set=VERBOSITY=terse "$@"; }

# No error stops it: `compare` decides whether what is left out may be missing. Each table gets a
# psql of its own, which has to stop: after a COPY that fails, it would take the rows for commands.
fill() {
  sed '/^CREATE/d' settings | try --set=into="$1"
  sql --no-privileges --section=pre-data | try --dbname="$1"
  entries 'TABLE DATA' | while IFS= read -r entry; do
    printf '%s\n' "$entry" > list
    sql --use-list=list | try --dbname="$1" --set=ON_ERROR_STOP=1 || true
  done
  entries 'SEQUENCE SET' > list
  sql --use-list=list | try --dbname="$1"
  pg_restore --list --section=data database | grep -vE ' (TABLE DATA|SEQUENCE SET) ' > list
  sql --no-privileges --use-list=list | try --dbname="$1" --set=ON_ERROR_STOP=1 # large objects
  sql --no-privileges --section=post-data | try --dbname="$1"
  entries 'ACL|DEFAULT ACL' > list
  sql --use-list=list | try --dbname="$1"
}

# A dump's own list: a line "type|schema.name|owner" for each object.
objects() {
  pg_restore --no-privileges --no-tablespaces --section=pre-data --section=post-data --file=- "$1" |
    sed -nE 's/^-- Name: (.*); Type: (.*); Schema: (.*); Owner: ?(.*)$/\2|\3.\1|\4/p'
}

# A vendor's object is of a type that an application's role may not create, or is a function or a
# view whose owner has no table.
missing_objects() {
  objects restored.schema > restored.list
  objects database > database.list
  awk -F '|' '
    FILENAME == "restored.list" { has[$1 $2]; next }
    pass == 1 { if ($1 == "TABLE") application[$NF]; next }
    ($1 $2) in has || $1 == "SCHEMA" || $1 == "COMMENT" { next }
    { theirs = $1 ~ /^(EXTENSION|PUBLICATION|SUBSCRIPTION|EVENT TRIGGER|POLICY|FOREIGN|SERVER|USER MAPPING|SECURITY LABEL)/ }
    $1 ~ /^(FUNCTION|PROCEDURE|AGGREGATE|VIEW)$/ { theirs = !($NF in application) }
    { name = $2; sub(/^-\./, "", name); print (theirs ? "left out, of the vendor or an admin: " : "missing: ") $1 " " name }
  ' restored.list pass=1 database.list pass=2 database.list
}

# A setting is the vendor's when this role may not make it, or when it is another role's.
missing_settings() {
  database_sql restored.schema > restored.settings
  ask --command="SELECT name FROM pg_settings WHERE context = 'user'" > allowed
  awk -v role="$(ask --command='SELECT quote_ident(current_user)')" '
    FILENAME == "restored.settings" { has[$0]; next }
    FILENAME == "allowed" { allowed[tolower($0)]; next }
    ($0 in has) || !match($0, / SET [^ ]+/) { next }
    { name = substr($0, RSTART + 5, RLENGTH - 5); gsub(/"/, "", name) }
    { ours = (tolower(name) in allowed) && ($2 == "DATABASE" || $3 == role) }
    { print (ours ? "missing: " : "left out, of the vendor or an admin: ") "the setting " name }
  ' restored.settings allowed settings
}

# Counts the rows of each table in the dump, and asks the database for them and for its sequences.
# `missing_objects` names a table that does not exist, or the extension that it belongs to.
missing_rows() {
  pg_restore --data-only --file=- database | awk -v q="'" '
    function literal(text) { gsub(q, q q, text); return q text q }
    table != "" { if ($0 == "\\.") table = ""; else rows[table]++; next }
    /^SET client_encoding/ { print }
    /^COPY / {
      header = $0
      while (header !~ / FROM stdin;$/ && (getline line) > 0) header = header "\n" line
      match(header, /^COPY ("[^"]*"|[^ "])+/)
      table = substr(header, 6, RLENGTH - 5)
    }
    sub(/^SELECT pg_catalog.setval\(/, "") && sub(/, true\);$/, "") && match($0, /, -?[0-9]+$/) {
      name = substr($0, 1, RSTART - 1)
      print "SELECT " literal("missing: the value of the sequence ") " || " name " FROM pg_class" \
        " WHERE oid = to_regclass(" name ") AND CASE WHEN oid = to_regclass(" name ") THEN" \
        " pg_sequence_last_value(oid) IS DISTINCT FROM " substr($0, RSTART + 2) " END;"
    }
    END {
      count = "SELECT concat(%1$L, %2$s - count(*), %3$L) FROM %4$s %5$s HAVING count(*) < %2$s"
      for (table in rows) # The rows of some partitions are loaded through their parent.
        print "SELECT format(" literal(count) ", " literal("missing: ") ", " rows[table] ", " \
          literal(" of " rows[table] " rows of " table) ", CASE WHEN relkind <> " literal("p") \
          " THEN " literal("ONLY") " END, oid::regclass) FROM pg_class" \
          " WHERE oid = to_regclass(" literal(table) ") \\gexec"
    }' | ask --dbname="$1" --command='SET statement_timeout = 0' --file=-
}

# Prints what the new database lacks. Sets `is_whole` when all of that is a vendor's.
compare() {
  pg_dump --format=custom --section=pre-data --section=post-data --file=restored.schema "$1"
  { missing_objects; missing_settings; missing_rows "$1"; } > differences
  sort differences
  is_whole=$(grep -q '^missing' differences || echo yes)
}

case $1 in
  dump)
    refuse_a_pooler
    ask --command="SELECT format('%s hides rows from the role %s', oid::regclass, current_user)
      FROM pg_class WHERE row_security_active(oid)" | awk '{ print } END { exit NR > 0 }'
    ask --command="SELECT pg_size_pretty(pg_database_size(current_database()))" > size
    # Uncompressed, so that restic finds what has not changed since yesterday.
    PGAPPNAME=honeydue-backup pg_dump --format=custom --compress=0 --lock-wait-timeout=10min \
      --file=database &
    # A migration would wait until the dump ends, and all readers behind it. So the dump gives way.
    # The statement is shown up to its first string, which may be a user's data.
    : > gave-way
    while kill -0 $! 2> /dev/null; do
      sleep 1
      ask --command="SELECT CASE WHEN pg_terminate_backend(dump.pid) THEN
          format('the dump gave way: the table %s was needed by: %s', waiting.relation::regclass,
            left(regexp_replace(split_part(other.query, chr(39), 1), '\s+', ' ', 'g'), 100)) END
        FROM pg_stat_activity dump, pg_locks waiting JOIN pg_stat_activity other USING (pid)
        WHERE dump.application_name = 'honeydue-backup' AND dump.datname = current_database()
        AND NOT waiting.granted AND dump.pid = ANY (pg_blocking_pids(waiting.pid))
        AND waiting.waitstart < now() - interval '${LOCK_SECONDS:-5} s'" >> gave-way || true
    done
    wait $! || { uniq gave-way; exit 1; }
    ;;
  store)
    # 10: there is no repository yet. The next command reports any other error.
    restic cat config --no-lock > /dev/null 2>&1 || [ $? != 10 ] || restic init
    restic unlock --quiet --remove-all # this pod holds the lease (database_jobs.py)
    restic backup --quiet --json --stdin --stdin-filename=database --tag="$(cat size)" \
      --tag="purpose=${PURPOSE:-nightly}" < database > summary
    # "Daily" keeps the last of a day, and the one before a mistake is not the last.
    restic forget --quiet --group-by=paths --prune \
      --keep-within=8d --keep-daily=14 --keep-weekly=8 --keep-monthly=12
    id=$(sed -nE 's/.*"snapshot_id":"([0-9a-f]{8}).*/\1/p' summary)
    echo "stored: $(cat size), id=$id"
    ;;
  fetch)
    restic dump --no-lock --path=/database "${SNAPSHOT:-latest}" /database > database
    if [ "$(restic snapshots --no-lock --quiet --path=/rows)" ]; then
      restic dump --no-lock --path=/rows latest /rows > rows
    fi
    ;;
  test)
    PGHOST=$(mktemp -d) # a socket's path must be short
    export PGHOST PGUSER=superuser PGDATABASE=postgres
    initdb --pgdata=data --username=superuser --auth=trust --encoding=UTF8 --locale=C.UTF-8 \
      --locale-provider=builtin > /dev/null
    pg_ctl --pgdata=data --silent --log=log \
      --options="-c listen_addresses= -c unix_socket_directories=$PGHOST -c fsync=off" start || { cat log; exit 1; }
    trap 'pg_ctl --pgdata=data --silent --mode=immediate stop; rm -r "$PGHOST"' EXIT
    owner=$(objects database | awk -F '|' '$1 == "TABLE" && !seen++ { print $NF }')
    createuser --createdb "${owner:=application}" # no superuser, as the real one
    export PGUSER="$owner"
    create restored anyway # This PostgreSQL need not know the vendor's locales.
    entries EXTENSION > list # A vendor's admin may have made them, and the application uses them.
    sql --use-list=list | try --dbname=restored --username=superuser 2> /dev/null
    fill restored
    compare restored
    [ "$is_whole" ] || { echo "the backup does not come back whole" && exit 1; }
    touch rows
    mv rows before
    echo "SELECT format('SELECT %L, count(*) FROM %s', relid::regclass, relid::regclass)
      FROM pg_stat_user_tables \\gexec" | ask --dbname=restored --username=superuser \
      --command='SET statement_timeout = 0' --file=- > rows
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
    # The present database may be gone, or be on another server.
    for PGDATABASE in postgres template1 "$PGDATABASE"; do
      ask --command='' 2> /dev/null && break
    done
    refuse_a_pooler
    create "$INTO" "${FORCE-}"
    trap 'dropdb "$INTO"' EXIT # what is half done must not look whole
    fill "$INTO"
    compare "$INTO"
    [ "$is_whole${FORCE-}" ] || { echo "the backup does not come back whole" && exit 1; }
    trap - EXIT
    if [ "$is_whole" ]; then
      rest=$([ ! -s differences ] || echo ", except what is left out above")
      echo "$INTO on $PGHOST has all rows, tables, keys, indexes, sequences and settings$rest."
    else
      echo "$INTO on $PGHOST lacks what is missing above."
    fi
    ;;
esac
