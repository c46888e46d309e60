# MongoDB with its default settings. Python stands in for its shell.
# shellcheck shell=bash
user mongodb 999 /data/db
conda_programs mongod
python_with_clients
install -d -o 999 -g 999 data/db data/configdb

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["mongod"],
    "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "HOME=/data/db"],
    "ExposedPorts": {"27017/tcp": {}},
    "Volumes": {"/data/configdb": {}, "/data/db": {}}
}'
