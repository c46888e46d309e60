#!/bin/sh
# The ledger in PostgreSQL. `ledger.rs` describes the verbs.
set -eu
export PGUSER=postgres PGHOST=/var/run/postgresql
as="setpriv --reuid 999 --regid 999 --clear-groups"
sql="psql --quiet --tuples-only --no-align --set=ON_ERROR_STOP=1"

# Prints the statements that fill the table $1. A chore lists it in `cargo` once it is whole.
load() {
    echo "CREATE TABLE $1 (id int PRIMARY KEY, digest text); CREATE INDEX ON $1 (digest);"
    echo "COPY $1 FROM PROGRAM 'psql -p $PORT -c \"COPY (SELECT id, md5(id::text) FROM generate_series(1, 20000) id) TO STDOUT\"';"
}

case $1 in
serve)
    chown 999:999 /data /var/run/postgresql
    if [ ! -f "$2/PG_VERSION" ]; then
        $as initdb --no-sync --data-checksums --auth=trust "$2"
        echo "host all,replication all all trust" >>"$2/pg_hba.conf"
        $as postgres --single -j -D "$2" postgres <<'SQL'
CREATE EXTENSION amcheck;
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, filler bytea);
CREATE TABLE entries (n bigint PRIMARY KEY, account int);
CREATE TABLE cargo (base text, name text);
CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    UPDATE accounts SET balance = balance + 1 WHERE id = NEW.account;
    RETURN NEW;
END $$;
CREATE TRIGGER book AFTER INSERT ON entries FOR EACH ROW EXECUTE FUNCTION book();
SQL
    fi
    # A Nix package starts its server through a wrapper, so that the process has another name.
    server=${SERVER_LINK:-postgres}
    if ! command -v "$server" >/dev/null; then
        python3 -c 'import os, sys; os.symlink(*sys.argv[1:])' "$(command -v postgres)" "$server"
    fi
    # With the default limit, the WAL of `fill` would be as large as the tables.
    exec $as "$server" -D "$2" -h '*' -k $PGHOST -p "$PORT" -c max_wal_size="${MAX_WAL_SIZE:-128MB}" -c checkpoint_warning=0
    ;;
session)
    exec $sql --host="$2" --port="$PORT"
    ;;
fill)
    $sql --port="$PORT" <<SQL
INSERT INTO accounts
SELECT id, 0, sha512(int4send(id)) || sha512(int4send(-id)) || sha512(int8send(id))
    || sha512(int8send(-id)) || repeat(' ', 720)::bytea
FROM generate_series(1, $2) id;
VACUUM (FREEZE, ANALYZE) accounts;
CHECKPOINT;
SQL
    ;;
saturate)
    $sql --port="$PORT" --command="CREATE SEQUENCE IF NOT EXISTS numbers"
    accounts=$($sql --port="$PORT" --command="SELECT max(id) FROM accounts")
    pgbench --port="$PORT" --no-vacuum --protocol=prepared --client="$3" --time="$2" --file=- postgres <<SQL
\\set account random(1, $accounts)
INSERT INTO entries VALUES (nextval('numbers'), :account);
SQL
    ;;
chore)
    case $2 in
    bulk-load)
        echo "BEGIN; DELETE FROM cargo WHERE name = 'bulk'; DROP TABLE IF EXISTS bulk; $(load bulk)"
        echo "INSERT INTO cargo VALUES ('postgres', 'bulk'); COMMIT;"
        ;;
    tablespace)
        echo "DELETE FROM cargo WHERE name = 'spaced'; DROP TABLE IF EXISTS spaced; DROP TABLESPACE IF EXISTS space;"
        echo "CREATE TABLESPACE space LOCATION '$($as mktemp --directory /data/space.XXXXXX)';"
        echo "$(load spaced) ALTER TABLE spaced SET TABLESPACE space; INSERT INTO cargo VALUES ('postgres', 'spaced');"
        ;;
    create-database)
        echo "DELETE FROM cargo WHERE base = 'other'; DROP DATABASE IF EXISTS other; CREATE DATABASE other;"
        printf '\\connect other\n%s\n\\connect postgres\n' "$(load goods)"
        echo "INSERT INTO cargo VALUES ('other', 'goods');"
        ;;
    vacuum-full)
        echo "VACUUM FULL accounts, entries, pg_class;"
        ;;
    crash)
        # psql exits with 2 when it loses its connection.
        $sql --port="$PORT" --command="COPY (SELECT 1) TO PROGRAM 'kill -9 \$PPID'" || [ $? = 2 ]
        exit
        ;;
    esac >/run/chore.sql
    $sql --port="$PORT" --file=/run/chore.sql
    ;;
check)
    if command -v pg_amcheck >/dev/null; then
        pg_amcheck --port="$PORT" --heapallindexed postgres
    else
        # This also reads each table that has an index, and so verifies the checksums of its pages.
        $sql --port="$PORT" --command="SELECT count(bt_index_check(indexrelid, true)) FROM pg_index" >/dev/null
    fi
    tables=$($sql --port="$PORT" --field-separator=. --command="SELECT * FROM cargo")
    for table in $tables; do
        rows=$($sql --port="$PORT" --command="SELECT count(*) FROM ${table#*.} WHERE digest = md5(id::text)" "${table%.*}")
        [ "$rows" = 20000 ] || { echo "$table has $rows good rows" >&2; exit 1; }
    done
    ;;
esac
