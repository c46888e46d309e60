#!/bin/sh
# Checks all tables. `mysqlcheck` succeeds even if it finds damage, so its output decides.
set -e
findings=$(mysqlcheck --all-databases --extended --silent)
[ -z "$findings" ] || { echo "$findings" >&2; exit 1; }
