#!/bin/sh
# Records a visit in the database every two seconds.
trap exit INT TERM
PGPASSWORD=$(cat /run/secrets/db_password)
export PGPASSWORD
while :; do
    # shellcheck disable=SC3028 # Docker sets HOSTNAME.
    echo "INSERT INTO visits VALUES (:'me')" | psql -h db -U postgres -v me="$HOSTNAME"
    sleep 2 &
    wait
done
