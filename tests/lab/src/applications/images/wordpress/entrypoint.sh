#!/bin/sh
# Fills an empty volume with WordPress, and runs the command.
set -e
if [ "$1" = apache2 ] && [ ! -e index.php ]; then
    cp -a /usr/src/wordpress/. .
fi
rm -f /run/apache2.pid
exec "$@"
