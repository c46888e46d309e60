#!/bin/sh
# Creates the database and its user in an empty volume, and runs the server as `mysql`.
set -e
[ "$1" = mysqld ] || exec "$@"
as="setpriv --reuid 999 --regid 999 --clear-groups"
find /var/lib/mysql ! -user mysql -exec chown -h mysql:mysql {} +
if [ ! -d /var/lib/mysql/mysql ]; then
    cat >/run/init.sql <<SQL
CREATE DATABASE $MYSQL_DATABASE;
CREATE USER '$MYSQL_USER'@'%' IDENTIFIED BY '$MYSQL_PASSWORD';
GRANT ALL ON $MYSQL_DATABASE.* TO '$MYSQL_USER'@'%';
SQL
    $as mysqld --initialize-insecure --init-file=/run/init.sql
fi
# The official image leaves this link in the volume too.
$as ln -sf /run/mysqld/mysqld.sock /var/lib/mysql/mysql.sock
exec $as "$@"
