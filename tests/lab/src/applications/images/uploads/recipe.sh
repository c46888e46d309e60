# A small application that takes uploads. See uploads.py.
# shellcheck shell=bash
user www-data 33 /data
python_with_clients
install -d -o 33 -g 33 data

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["python3", "/lab/uploads.py"],
    "Cmd": ["serve"],
    "Env": ["PATH=/usr/bin:/bin"],
    "User": "www-data"
}'
