#!/bin/sh
# Writes the settings from the environment. It sets no timeout, no retry and nothing of DNS.
set -e
echo "\"$DB_USER\" \"$DB_PASSWORD\"" >/etc/pgbouncer/userlist.txt
cat >/etc/pgbouncer/pgbouncer.ini <<INI
[databases]
${DB_NAME:-*} = host=$DB_HOST port=${DB_PORT:-5432} auth_user=$DB_USER

[pgbouncer]
listen_addr = 0.0.0.0
listen_port = 5432
unix_socket_dir =
auth_file = /etc/pgbouncer/userlist.txt
auth_type = ${AUTH_TYPE:-md5}
ignore_startup_parameters = extra_float_digits
INI
exec "$@"
