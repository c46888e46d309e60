#!/bin/sh
# Creates the database and its user in an empty volume, and runs the server as `mysql`.
set -e
[ "$1" = mariadbd ] || exec "$@"
as="setpriv --reuid 999 --regid 999 --clear-groups"
find /var/lib/mysql ! -user mysql -exec chown mysql:mysql {} +
if [ ! -d /var/lib/mysql/mysql ]; then
    $as mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --skip-name-resolve
    $as mariadbd --bootstrap <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
fi
exec $as "$@"
