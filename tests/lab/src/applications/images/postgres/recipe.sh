# PostgreSQL with its default settings.
# shellcheck shell=bash
user postgres 999 /var/lib/postgresql
programs usr/lib/postgresql/15/bin/{postgres,initdb,psql,pg_amcheck,pg_controldata,pg_dump,pg_isready}
programs usr/lib/postgresql/15/lib/{amcheck,dict_snowball,plpgsql}.so
files usr/share/postgresql/15 usr/share/zoneinfo/{UTC,Etc}
install -d -o 999 -g 999 var/lib/postgresql/data run/postgresql

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["postgres"],
    "Env": ["PATH=/usr/bin:/bin:/usr/lib/postgresql/15/bin", "PGDATA=/var/lib/postgresql/data"],
    "ExposedPorts": {"5432/tcp": {}},
    "Volumes": {"/var/lib/postgresql/data": {}},
    "StopSignal": "SIGINT"
}'
