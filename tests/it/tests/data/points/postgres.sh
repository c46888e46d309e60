# `load DIR` runs PostgreSQL under transactions. `check DIR` starts it on a point, checks it, and
# prints the number of transactions.
# shellcheck shell=sh
set -eu
export PGDATA="$2" PGHOST=/tmp PGUSER=postgres
as="setpriv --reuid 999 --regid 999 --clear-groups"
sql="psql --quiet --tuples-only --no-align --set=ON_ERROR_STOP=1"

start() {
    $as postgres -h '' -k /tmp -c shared_buffers=1MB -c max_connections=10 "$@" >&2 &
    until pg_isready --quiet; do kill -0 $!; sleep 0.02; done
}

if [ "$1" = load ]; then
    chown 999:999 "$PGDATA"
    $as initdb --no-sync --data-checksums --wal-segsize=1 --auth=trust >&2
    # The small log makes checkpoints frequent, so that some points fall into one.
    start -c min_wal_size=2MB -c max_wal_size=3MB -c log_checkpoints=off -c checkpoint_warning=0
    $sql <<'SQL'
ALTER DATABASE template0 IS_TEMPLATE false;
ALTER DATABASE template1 IS_TEMPLATE false;
DROP DATABASE template0;
DROP DATABASE template1;
CREATE EXTENSION amcheck;
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, filler char(200));
CREATE INDEX ON accounts (balance);
CREATE TABLE history (n serial PRIMARY KEY, amount int);
INSERT INTO accounts SELECT id, 0, '' FROM generate_series(0, 9999) id;
\echo ready
DO $$ DECLARE account int; amount int; BEGIN LOOP
    account := floor(random() * 10000);
    amount := 1 + floor(random() * 1000);
    UPDATE accounts SET balance = balance + amount WHERE id = account;
    PERFORM pg_sleep(0.005);
    INSERT INTO history (amount) VALUES (amount);
    COMMIT;
END LOOP; END $$;
SQL
else
    # The process of that number was in another container.
    rm "$PGDATA/postmaster.pid"
    start -c fsync=off
    pg_amcheck --heapallindexed --parent-check postgres >&2
    $sql --command "SELECT count(*) FROM history
                    HAVING sum(amount) = (SELECT sum(balance) FROM accounts)"
fi
