#!/bin/sh
# Does the work of the installer's page, and prints a token of the user `ann`.
# shellcheck disable=SC3040 # BusyBox has this option.
set -e -o pipefail
/lab/entrypoint.sh gitea admin user create --admin --username ann --email ann@site.test \
    --random-password --must-change-password=false --access-token | grep -oE '[0-9a-f]{40}'
