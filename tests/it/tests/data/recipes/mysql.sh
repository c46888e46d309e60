# Like the entrypoint of the official image, it makes a new database if the volume has none.
# shellcheck shell=sh
set -eu
server="mysqld --datadir=/var/lib/mysql --user=root --skip-networking --mysqlx=off
    --innodb-redo-log-capacity=8M"
if [ ! -d /var/lib/mysql/mysql ]; then
    cat >/tmp/init.sql <<SQL
CREATE DATABASE shop;
ALTER USER root@localhost IDENTIFIED BY '$MYSQL_ROOT_PASSWORD';
SQL
    $server --initialize-insecure --init-file=/tmp/init.sql
fi
exec $server
