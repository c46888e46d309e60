# MariaDB with its default settings.
# shellcheck shell=bash
user mysql 999 /var/lib/mysql
programs usr/sbin/mariadbd usr/bin/{mariadb,mariadb-check,my_print_defaults,resolveip}
files usr/bin/mariadb-install-db usr/share/mysql
install -d -o 999 -g 999 var/lib/mysql run/mysqld
mkdir etc/mysql
printf '%s\n' '[client-server]' socket=/run/mysqld/mysqld.sock \
    '[mariadbd]' pid-file=/run/mysqld/mysqld.pid skip-name-resolve host-cache-size=0 >etc/mysql/my.cnf

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["mariadbd"],
    "Env": ["PATH=/usr/sbin:/usr/bin:/bin"],
    "ExposedPorts": {"3306/tcp": {}},
    "Volumes": {"/var/lib/mysql": {}}
}'
