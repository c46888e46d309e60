#!/bin/bash
# The entrypoint of an image that upgrades the data of an older version in place, as pgautoupgrade does.
set -euo pipefail
if [ "$1" = postgres ] && [ -s "$PGDATA/PG_VERSION" ] && [ "$(<"$PGDATA/PG_VERSION")" != "$PG_MAJOR" ]; then
    programs=/usr/lib/postgresql/$(<"$PGDATA/PG_VERSION")/bin
    superuser=${POSTGRES_USER:-postgres}
    as=(setpriv --reuid postgres --regid postgres --clear-groups)
    cd "$PGDATA"
    "${as[@]}" mkdir -m 700 .old .new
    mv ./* .old
    "${as[@]}" initdb --no-sync --no-data-checksums --username="$superuser" .new
    "${as[@]}" pg_upgrade --no-sync --link --username="$superuser" --socketdir=/tmp \
        --old-bindir="$programs" --old-datadir=.old --new-datadir=.new
    mv .old/pg_hba.conf .new
    mv .new/* .
    rm -r .old .new delete_old_cluster.sh
fi
exec /lab/entrypoint.sh "$@"
