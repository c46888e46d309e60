#!/bin/sh
# Runs the command. Apache refuses to start if a restarted container has its old file.
rm -f /run/apache2.pid
exec "$@"
