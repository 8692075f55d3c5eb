#!/bin/sh
# The steps of the database backup jobs. Each step runs in its own container, in $HOME:
#
#   dump      dumps PostgreSQL to the file `database`, or writes `empty` if it has no tables
#   store     uploads `database` to the bucket, tagged with $PURPOSE and $DATABASE. Without a
#             purpose, as every night, it also prunes old backups
#   fetch     downloads `database`, and `rows`: the row counts from the last restore test
#   test      restores `database` into a temporary PostgreSQL, and compares its row counts with `rows`
#   record    checks the restic repository, and uploads the new `rows`
#   restore   restores `database` as the new database $INTO, on $SERVER (host:port) if that is set.
#             It gets that name only once it is complete, or with $FORCE
#
# Errors begin with a reason, such as `IncompleteRestore`, by which database_runs.py selects a fix.
#
# `sh` is BusyBox's, which supports pipefail.
# shellcheck disable=SC3040
set -euo pipefail
cd "$HOME"
printf %s "${CA-}" > ca.pem
# Give up on a connection after a minute without a packet; a slow server still acknowledges
# keepalives. libpq has no environment variables for these options.
printf '%s\n' '[job]' keepalives_idle=30 keepalives_interval=10 keepalives_count=3 \
  tcp_user_timeout=60000 > service.conf
export PGSERVICEFILE="$HOME/service.conf" PGSERVICE=job

# Kubernetes sends SIGTERM only to process 1. Forward it, and wait for the running tool to exit.
if [ $$ = 1 ]; then
  trap 'trap "" TERM; kill 0; wait; exit 143' TERM
  busybox sh "$0" "$@" &
  wait $!
  exit
fi
trap 'exit 143' TERM

query() { psql --no-psqlrc --quiet --tuples-only --no-align --set=ON_ERROR_STOP=1 "$@"; }

# A pooler would leak this session's settings to the application's queries. Detect one by the source
# of application_name: a direct connection sets it at login, while a pooler sets it afterwards.
refuse_a_pooler() {
  case $PGHOST in *-pooler.*) echo "PooledConnection: $PGHOST is a connection pooler" && exit 1 ;; esac
  name=honeydue-$(head -c 8 /dev/urandom | md5sum | cut -c 1-12)
  own=$(PGAPPNAME=$name query --command="SELECT count(*) FROM pg_settings
    WHERE name = 'application_name' AND source = 'client' AND setting = '$name'")
  [ "${SESSION_POOLER-}" ] || [ "$own" = 1 ] || { echo "PooledConnection: $PGHOST is a connection pooler" && exit 1; }
}

# Print a dump's CREATE DATABASE and its settings, with the psql variable :"into" as the name.
database_sql() {
  pg_restore --create --use-list=/dev/null --no-owner --no-privileges --no-tablespaces --file=- "$1" |
    sed -nE 's/^(CREATE DATABASE|ALTER DATABASE|ALTER ROLE .* IN DATABASE) (("[^"]*")+|[^ ]+) /\1 :"into" /p'
}

# Print the SQL for the part of the dump that these options select, without two header settings:
# older servers reject transaction_timeout, and an empty search path can break the functions of
# generated columns. Everything after the header, including user data, passes through unchanged.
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

# Create the database $1 with the dump's encoding and locale. If $2 is set, accept another locale.
# Use template0, because template1 cannot be copied after the server's collation has changed.
create() {
  database_sql database > settings
  grep '^CREATE' settings | query --set=into="$1" 2> refusal && return
  cat refusal
  { [ "$2" ] && grep -qiE 'locale|collat|ICU' refusal; } || exit 1
  encoding=$(sed -nE "s/^CREATE.* ENCODING = '([^']*)'.*/\1/p" settings)
  createdb --template=template0 --encoding="$encoding" "$1" 2> /dev/null ||
    createdb --template=template0 --encoding="$encoding" --locale=C --locale-provider=libc "$1"
  echo "${INTO:-$1} has a different locale from the backup"
}

# Print the entries of these types from the dump's table of contents.
entries() { pg_restore --list database | { grep -E "^[0-9]+; [0-9]+ [0-9]+ ($1) " || true; }; }

try() { query --output=/dev/null --set=ON_ERROR_STOP=0 --set=VERBOSITY=terse "$@"; }

# Print how the server confirms this SQL: with `COPY 5` for five rows, or with a sequence's value.
confirmation() {
  awk '
    first && $0 == "\\." { print "COPY " NR - first }
    !first && / FROM stdin;$/ { first = NR + 1 }
    !first && sub(/, (true|false)\);$/, "") { print $NF }'
}

# Load the one table or sequence in `list` into $1. Fail unless the server confirms all of it.
# psql stops on error, or a failed COPY's rows would run as commands.
load() {
  sql --use-list=list | try --dbname="$1" --set=ON_ERROR_STOP=1 --set=QUIET=off --output=replies || return 1
  [ "$(tail -n 1 replies)" = "$(sql --use-list=list | confirmation)" ]
}

# Load each entry of the type $2 into $1, and print those that fail, as $3 and their names.
# The dump defines the application's tables and sequences, but has only the data of an extension's.
load_each() {
  entries 'TABLE|SEQUENCE' | cut -d ' ' -f 4- > defined
  entries "$2" | while IFS= read -r entry; do
    printf '%s\n' "$entry" > list
    if load "$1"; then continue; fi
    name=${entry#* "$2" } # schema, name and owner
    if grep -qxF "${2% *} $name" defined; then
      printf 'missing: %s\n' "$3 ${name% *}"
    else
      printf 'skipped, managed by the provider or an admin: %s\n' "$3 ${name% *}"
    fi
  done
}

# Load the dump into $1, continuing after errors: `compare` decides whether the result is complete.
fill() {
  sed '/^CREATE/d' settings | try --set=into="$1"
  sql --no-privileges --section=pre-data | try --dbname="$1"
  load_each "$1" 'TABLE DATA' 'the rows of' > failed-loads
  load_each "$1" 'SEQUENCE SET' 'the value of the sequence' >> failed-loads
  pg_restore --list --section=data database | grep -vE ' (TABLE DATA|SEQUENCE SET) ' > list
  sql --no-privileges --use-list=list | try --dbname="$1" --set=ON_ERROR_STOP=1 ||
    echo 'missing: large objects' >> failed-loads
  sql --no-privileges --section=post-data | try --dbname="$1"
  entries 'ACL|DEFAULT ACL' > list
  sql --use-list=list | try --dbname="$1"
}

# Give $1 the grants that the dump has on the database itself, and print those that fail.
grant_access() {
  pg_restore --create --list database | sed -n '/ ACL - DATABASE /p' > list
  pg_restore --create --use-list=list --file=- database |
    sed -nE 's/^((GRANT|REVOKE) [A-Z, ]+ ON DATABASE) (("[^"]*")+|[^ ]+) /\1 :"into" /p' |
    while IFS= read -r grant; do
      printf '%s\n' "$grant" | query --set=into="$1" ||
        printf 'skipped, managed by the provider or an admin: %s\n' "${grant%%:*}$INTO${grant#*:\"into\"}"
    done
}

# Print "type|schema.name|owner" for each object in a dump.
objects() {
  pg_restore --no-privileges --no-tablespaces --section=pre-data --section=post-data --file=- "$1" |
    sed -nE 's/^-- Name: (.*); Type: (.*); Schema: (.*); Owner: ?(.*)$/\2|\3.\1|\4/p'
}

# Print the objects that were not restored. An object belongs to the hosting provider if an
# application role cannot create its type, or if it is a function or view whose owner has no table.
missing_objects() {
  objects restored.schema > restored.list
  objects database > database.list
  awk -F '|' '
    FILENAME == "restored.list" { has[$1 $2]; next }
    pass == 1 { if ($1 == "TABLE") application[$NF]; next }
    ($1 $2) in has || $1 == "SCHEMA" || $1 == "COMMENT" { next }
    { theirs = $1 ~ /^(EXTENSION|PUBLICATION|SUBSCRIPTION|EVENT TRIGGER|POLICY|FOREIGN|SERVER|USER MAPPING|SECURITY LABEL)/ }
    $1 ~ /^(FUNCTION|PROCEDURE|AGGREGATE|VIEW)$/ { theirs = !($NF in application) }
    { name = $2; sub(/^-\./, "", name); print (theirs ? "skipped, managed by the provider or an admin: " : "missing: ") $1 " " name }
  ' restored.list pass=1 database.list pass=2 database.list
}

# Print the settings that were not restored. A setting belongs to the hosting provider if this role
# cannot change it, or if it applies to another role.
missing_settings() {
  database_sql restored.schema > restored.settings
  query --command="SELECT name FROM pg_settings WHERE context = 'user'" > allowed
  awk -v role="$(query --command='SELECT quote_ident(current_user)')" '
    FILENAME == "restored.settings" { has[$0]; next }
    FILENAME == "allowed" { allowed[tolower($0)]; next }
    ($0 in has) || !match($0, / SET [^ ]+/) { next }
    { name = substr($0, RSTART + 5, RLENGTH - 5); gsub(/"/, "", name) }
    { ours = (tolower(name) in allowed) && ($2 == "DATABASE" || $3 == role) }
    { print (ours ? "missing: " : "skipped, managed by the provider or an admin: ") "the setting " name }
  ' restored.settings allowed settings
}

# Print what was not restored to $1.
compare() {
  pg_dump --format=custom --section=pre-data --section=post-data --file=restored.schema "$1"
  { missing_objects; missing_settings; cat failed-loads; } > differences
  sort differences
}

# Succeed if all that `compare` has printed belongs to the hosting provider.
is_complete() { ! grep -q '^missing' differences; }

require_complete() {
  is_complete || { echo "IncompleteRestore: parts of the backup were not restored" && exit 1; }
}

# Drop the databases that begin with $1, unless their restore still has its session.
drop_leftovers() {
  query --command="SELECT datname FROM pg_database WHERE starts_with(datname, '$1')
    EXCEPT SELECT application_name FROM pg_stat_activity" | while IFS= read -r leftover; do
    if dropdb "$leftover"; then echo "dropped $leftover, which an interrupted restore had left"; fi
  done
}

# Restore the dump as the database $1, and print the SQL that renames it. Messages go to stderr.
restore_as() {
  echo "SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout';"
  {
    create "$1" "${FORCE-}"
    fill "$1"
    grant_access "$1" >> failed-loads
    compare "$1"
    [ "${FORCE-}" ] || require_complete
  } >&2
  # A session pooler keeps its connections, which would block the rename.
  echo "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '$1' AND usename = session_user;
    ALTER DATABASE $1 RENAME TO :\"into\";"
}

# Print each table's ID, that of its file, which a rewrite changes, its persistence and its name.
table_files() {
  query --command="SELECT oid, relfilenode, relpersistence, to_json(oid::regclass::text) FROM pg_class
    WHERE relkind = 'r' AND relnamespace <> 'pg_catalog'::regnamespace"
}

# Run pg_dump, and watch its locks. The dump is uncompressed, so that restic can deduplicate it.
dump_once() {
  PGAPPNAME=honeydue-backup pg_dump --format=custom --compress=0 --lock-wait-timeout=10min \
    --file=database 2> errors &
  : > lock-conflicts
  : > lock-holders
  while kill -0 $! 2> /dev/null; do
    sleep 1
    # Cancel the dump if it blocks a statement such as a migration, which would block all readers.
    # Print that statement only up to its first string literal, which could contain user data.
    query --command="SELECT CASE WHEN pg_terminate_backend(dump.pid) THEN
        format('LockConflict: the dump was cancelled because the table %s was needed by: %s', waiting.relation::regclass,
          left(regexp_replace(split_part(other.query, chr(39), 1), '\s+', ' ', 'g'), 100)) END
      FROM pg_stat_activity dump, pg_locks waiting JOIN pg_stat_activity other USING (pid)
      WHERE dump.application_name = 'honeydue-backup' AND dump.datname = current_database()
      AND NOT waiting.granted AND dump.pid = ANY (pg_blocking_pids(waiting.pid))
      AND waiting.waitstart < now() - interval '${LOCK_SECONDS:-5} s'" >> lock-conflicts || true
    query --command="SELECT format('LockTimeout: the table %s is locked by %s', relation::regclass,
        string_agg(DISTINCT format('pid %s of the role %s (%s)', other.pid, other.usename, other.application_name), ', '))
      FROM pg_stat_activity dump JOIN pg_locks waiting USING (pid)
      JOIN pg_locks held USING (database, relation) JOIN pg_stat_activity other ON other.pid = held.pid
      WHERE dump.application_name = 'honeydue-backup' AND dump.datname = current_database()
      AND NOT waiting.granted AND held.granted GROUP BY relation" >> lock-holders || true
  done
  cat errors
  if wait $!; then return; fi
  uniq lock-conflicts
  if grep -q 'LOCK TABLE' errors; then tail -n 1 lock-holders; fi
  exit 1
}

case $1 in
  dump)
    refuse_a_pooler
    query --command="SELECT format('RowLevelSecurity: %s hides rows from the role %s', oid::regclass, current_user)
      FROM pg_class WHERE row_security_active(oid)" | awk '{ print } END { exit NR > 0 }'
    # The backup of an empty database would become the latest one. A deploy has nothing to damage.
    tables=$(query --command='SELECT count(*) FROM pg_stat_user_tables')
    if [ "$tables" = 0 ]; then
      echo "NoTables: $PGDATABASE has no tables, so no backup is stored" | tee empty
      case ${PURPOSE-} in before*) exit 0 ;; *) exit 1 ;; esac
    fi
    query --command="SELECT pg_size_pretty(pg_database_size(current_database()))" > size
    printf %s "${DATABASE:-$PGHOST:${PGPORT:-5432}/$PGDATABASE}" > source
    # pg_dump takes its snapshot before its locks, so a table that is rewritten in between looks empty.
    for attempt in 1 2 3; do
      table_files > files
      dump_once
      # A migration may also rename the table, or replace it with another of the same name.
      rewritten=$(table_files | awk -F '|' '{ name = substr($0, index($0, "\"")) }
        NR == FNR { if ($3 == "p") file[$1] = file[name] = $2; next }
        ($1 in file && file[$1] != $2) || (name in file && file[name] != $2) { printf " %s", name }' files -)
      [ "$rewritten" ] || exit 0
      echo "dump $attempt of 3 is discarded, because of a rewrite of$rewritten"
    done
    echo "TableRewritten: these tables may be empty in the dump:$rewritten" && exit 1
    ;;
  store)
    if [ -e empty ]; then exit 0; fi
    # Exit code 10 means that there is no repository yet. The next command reports any other error.
    restic cat config --no-lock > /dev/null 2>&1 || [ $? != 10 ] || restic init
    restic unlock --quiet --remove-all # this pod holds the lease (database/jobs.py)
    restic backup --quiet --json --stdin --stdin-filename=database --tag="$(cat size)" \
      --tag="purpose=${PURPOSE:-nightly}" --tag="database=$(cat source)" < database > summary
    # --keep-daily keeps only each day's last backup, which may have been taken after a mistake.
    if [ -z "${PURPOSE-}" ]; then # Nobody waits for the nightly backup.
      restic forget --quiet --group-by=paths --prune \
        --keep-within=8d --keep-daily=14 --keep-weekly=8 --keep-monthly=12
    fi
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
    createuser --createdb "${owner:=application}" # not a superuser, as in production
    export PGUSER="$owner"
    create restored anyway # This image may not have the production server's locale.
    entries EXTENSION > list # Creating an extension can require a superuser.
    sql --use-list=list | try --dbname=restored --username=superuser 2> /dev/null
    fill restored
    compare restored
    require_complete
    touch rows
    mv rows before
    echo "SELECT format('SELECT %L, count(*) FROM %s', relid::regclass, relid::regclass)
      FROM pg_stat_user_tables \\gexec" | query --dbname=restored --username=superuser \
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
    prefix=honeydue_restoring_$(printf %s "$PGDATABASE" | md5sum | cut -c 1-8)_ # Stacks may share a server.
    # The configured database may have been dropped, or may be on another server.
    for PGDATABASE in postgres template1 "$PGDATABASE"; do
      query --command='' 2> /dev/null && break
    done
    refuse_a_pooler
    echo "SELECT 'NameInUse: ' || datname || ' already exists' FROM pg_database WHERE datname = :'into'" |
      query --set=into="$INTO" | awk '{ print } END { exit NR > 0 }'
    drop_leftovers "$prefix"
    temporary=$prefix$(head -c 8 /dev/urandom | md5sum | cut -c 1-8)
    trap 'dropdb --if-exists "$temporary"' EXIT
    # One session lasts for the whole restore, shows that it is running, and renames the database.
    # So there is no rename after a restart of the server, which may have lost rows.
    restore_as "$temporary" | PGAPPNAME=$temporary query --output=/dev/null --set=into="$INTO"
    trap - EXIT
    if is_complete; then
      rest=$([ ! -s differences ] || echo ", except those skipped above")
      echo "$INTO on $PGHOST has all rows, tables, keys, indexes, sequences and settings$rest."
    else
      echo "$INTO on $PGHOST is incomplete: see the missing items above."
    fi
    ;;
esac
