# Redis with its default settings, so it saves snapshots and has no AOF.
# shellcheck shell=bash
user redis 999 /data
programs usr/bin/redis-{check-rdb,cli}
files usr/bin/redis-server
install -d -o 999 -g 999 data

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["redis-server"],
    "Env": ["PATH=/usr/bin:/bin"],
    "WorkingDir": "/data",
    "ExposedPorts": {"6379/tcp": {}},
    "Volumes": {"/data": {}}
}'
