# MySQL with its default settings, which include the binary log.
# shellcheck shell=bash
user mysql 999 /var/lib/mysql
conda_programs mysqld mysqlcheck
install -D -t usr/local/lib/plugin "$CONDA/lib/plugin/component_reference_cache.so"
install -D -t usr/local/share/mysql/english "$CONDA/share/mysql/english/errmsg.sys"
install -d -o 999 -g 999 var/lib/mysql run/mysqld
printf '%s\n' '[client]' socket=/run/mysqld/mysqld.sock \
    '[mysqld]' socket=/run/mysqld/mysqld.sock pid-file=/run/mysqld/mysqld.pid skip-name-resolve host-cache-size=0 \
    basedir=/usr/local datadir=/var/lib/mysql plugin-dir=/usr/local/lib/plugin lc-messages-dir=/usr/local/share/mysql >etc/my.cnf

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["mysqld"],
    "Env": ["PATH=/usr/local/bin:/usr/bin:/bin"],
    "ExposedPorts": {"3306/tcp": {}, "33060/tcp": {}},
    "Volumes": {"/var/lib/mysql": {}}
}'
