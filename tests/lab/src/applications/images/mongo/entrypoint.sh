#!/bin/sh
# Runs the server as `mongodb`.
set -e
[ "$1" = mongod ] || exec "$@"
find /data/configdb /data/db ! -user mongodb -exec chown mongodb {} +
exec setpriv --reuid 999 --regid 999 --clear-groups "$@" --bind_ip_all
