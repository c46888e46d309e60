#!/bin/sh
# Creates the database and its user in an empty volume, and runs the server as `postgres`.
set -e
[ "$1" = postgres ] || exec "$@"
as="setpriv --reuid 999 --regid 999 --clear-groups"
chmod 700 "$PGDATA"
find "$PGDATA" ! -user postgres -exec chown postgres {} +
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" >/run/password
    $as initdb --no-sync --encoding=UTF8 --username="$POSTGRES_USER" --pwfile=/run/password
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    echo "CREATE DATABASE $POSTGRES_DB" | $as postgres --single postgres
fi
exec $as "$@"
