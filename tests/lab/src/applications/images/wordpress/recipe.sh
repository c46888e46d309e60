# WordPress in Apache with mod_php. The first start copies the program into the volume.
# shellcheck shell=bash
apache_with_php mysqlnd mysqli ctype dom exif fileinfo gd iconv xml
mkdir usr/src

# Debian links libraries of other packages into the tree, and two files of /etc.
tar -ch --hard-dereference --exclude=.htaccess --exclude=ca-bundle.crt -C "$PACKAGES/usr/share" wordpress | tar -x -C usr/src
install -m 644 lab/wp-config.php usr/src/wordpress
chown -R 33:33 usr/src/wordpress
install -d -o 33 -g 33 -m 1777 var/www/html

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["apache2", "-f", "/lab/apache.conf", "-DFOREGROUND"],
    "Env": ["PATH=/usr/sbin:/usr/bin:/bin"],
    "WorkingDir": "/var/www/html",
    "ExposedPorts": {"80/tcp": {}},
    "Volumes": {"/var/www/html": {}},
    "StopSignal": "SIGWINCH"
}'
