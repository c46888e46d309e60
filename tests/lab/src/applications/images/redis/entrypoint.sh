#!/bin/sh
# Runs the server as `redis`. The official image is compiled without the protected mode.
set -e
[ "$1" = redis-server ] || exec "$@"
find . ! -user redis -exec chown redis {} +
exec setpriv --reuid 999 --regid 999 --clear-groups "$@" --protected-mode no
