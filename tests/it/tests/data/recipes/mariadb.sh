# Like the entrypoint of the official image, it makes a new database if the volume has none.
# shellcheck shell=sh
set -eu
server="mariadbd --datadir=/var/lib/mysql --user=root --skip-networking --innodb-log-file-size=4M"
if [ ! -d /var/lib/mysql/mysql ]; then
    cd /usr/share/mysql
    {
        echo "CREATE DATABASE shop;"
        echo "CREATE DATABASE IF NOT EXISTS mysql;"
        echo "USE mysql;"
        cat mysql_system_tables.sql mysql_performance_tables.sql mysql_system_tables_data.sql
        echo "FLUSH PRIVILEGES;"
        echo "ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';"
    } | $server --bootstrap
fi
exec $server
