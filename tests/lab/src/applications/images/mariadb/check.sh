#!/bin/sh
# Checks all tables. `mariadb-check` succeeds even if it finds damage, so its output decides.
set -e
findings=$(mariadb-check --all-databases --extended --silent)
[ -z "$findings" ] || { echo "$findings" >&2; exit 1; }
