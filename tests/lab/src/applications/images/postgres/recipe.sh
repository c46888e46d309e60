# PostgreSQL with its default settings.
user postgres 999 /var/lib/postgresql
programs usr/lib/postgresql/15/bin/{postgres,initdb,psql,pg_amcheck,pg_controldata,pg_dump,pg_isready}
programs usr/lib/postgresql/15/lib/{amcheck,dict_snowball,plpgsql}.so
files usr/share/postgresql/15 usr/share/zoneinfo/{UTC,Etc}
install -d -o 999 -g 999 var/lib/postgresql/data run/postgresql

CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["postgres"],
    "Env": ["PATH=/usr/bin:/bin:/usr/lib/postgresql/15/bin", "PGDATA=/var/lib/postgresql/data"],
    "ExposedPorts": {"5432/tcp": {}},
    "Volumes": {"/var/lib/postgresql/data": {}},
    "StopSignal": "SIGINT"
}'
