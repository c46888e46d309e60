#!/bin/bash
# Behaves like the entrypoint of the official image: it initializes only an empty PGDATA, runs the
# init scripts then, and leaves it to the server to reject the data of another version.
set -euo pipefail
shopt -s nullglob

# From 18 on, each version has its own directory. The data of another one must not go unnoticed.
refuse_old_data() {
    [ "$PGDATA" = "/var/lib/postgresql/$PG_MAJOR/docker" ] || return 0
    for directory in /var/lib/postgresql{,/data} /var/lib/postgresql/*/docker; do
        if [ -s "$directory/PG_VERSION" ]; then
            echo "Error: there appears to be PostgreSQL data in $directory" >&2
            exit 1
        fi
    done
    if grep -q ' /var/lib/postgresql/data ' /proc/self/mountinfo; then
        echo "Error: /var/lib/postgresql/data is an unused mount" >&2
        exit 1
    fi
}

initialize() {
    local method=scram-sha-256
    [ "$PG_MAJOR" -ge 14 ] || method=md5
    export PGUSER=${POSTGRES_USER:-postgres}
    export PGDATABASE=${POSTGRES_DB:-$PGUSER}
    [ -z "${POSTGRES_PASSWORD_FILE:-}" ] || POSTGRES_PASSWORD=$(<"$POSTGRES_PASSWORD_FILE")
    # shellcheck disable=SC2086 # The variable has several words.
    initdb --no-sync --username="$PGUSER" --pwfile=/dev/stdin ${POSTGRES_INITDB_ARGS:-} \
        < <(echo "${POSTGRES_PASSWORD:?the superuser needs a password}")
    echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-$method}" >>"$PGDATA/pg_hba.conf"
    pg_ctl start --wait --options="${*:2} -c listen_addresses=''"
    if [ "$PGDATABASE" != postgres ]; then
        psql --dbname=postgres --command="CREATE DATABASE \"$PGDATABASE\""
    fi
    for script in /docker-entrypoint-initdb.d/*; do
        case $script in
        *.sh) bash -e "$script" ;;
        *.sql) psql --set=ON_ERROR_STOP=1 --file="$script" ;;
        esac
    done
    pg_ctl stop --wait --mode=fast
}

[[ $1 != -* ]] || set -- postgres "$@"
[ "$1" = postgres ] || exec "$@"
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$(id -u)" = 0 ]; then
    find "$PGDATA" /var/run/postgresql/ ! -user postgres -exec chown postgres {} +
    exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    refuse_old_data
    (initialize "$@")
fi
exec "$@"
