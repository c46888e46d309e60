# Like the entrypoint of the official image, it makes a new database if PGDATA has none.
# shellcheck shell=sh
set -eu
as="setpriv --reuid 999 --regid 999 --clear-groups"
mkdir -p "$PGDATA"
chmod 700 "$PGDATA"
chown -R 999 "$PGDATA" /var/run/postgresql
[ -s "$PGDATA/PG_VERSION" ] || $as initdb --no-sync --wal-segsize=1
exec $as "$@"
