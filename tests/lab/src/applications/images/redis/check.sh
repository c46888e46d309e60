#!/bin/sh
# Checks the snapshot, if the server has saved one yet.
[ ! -e dump.rdb ] || exec redis-check-rdb dump.rdb >&2
