# WordPress in Apache with mod_php. The first start copies the program into the volume.
# shellcheck shell=bash
user www-data 33 /var/www
programs usr/sbin/apache2 usr/bin/php8.2 usr/lib/apache2/modules/{libphp8.2,mod_{mpm_prefork,authz_core,dir,mime}}.so
files etc/mime.types usr/share/zoneinfo/{UTC,Etc}
mkdir -p etc/php/8.2/{apache2,cli} usr/src
for extension in mysqlnd mysqli ctype dom exif fileinfo gd iconv xml; do
    programs "usr/lib/php/*/$extension.so"
    echo "extension=$extension" >>etc/php/8.2/cli/php.ini
done
programs 'usr/lib/php/*/opcache.so'
printf '%s\n' zend_extension=opcache display_errors=off log_errors=on >>etc/php/8.2/cli/php.ini
cp etc/php/8.2/{cli,apache2}/php.ini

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
