# PgBouncer with its default settings, and with the variables and the port of `edoburu/pgbouncer`.
# shellcheck shell=bash
user postgres 70 /var/lib/postgresql
programs usr/sbin/pgbouncer
install -d -o 70 -g 70 etc/pgbouncer

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["pgbouncer", "/etc/pgbouncer/pgbouncer.ini"],
    "Env": ["PATH=/usr/sbin:/usr/bin:/bin"],
    "ExposedPorts": {"5432/tcp": {}},
    "User": "postgres"
}'
