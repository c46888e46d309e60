# MediaWiki in Apache with mod_php, in English and without extensions or skins.
# shellcheck shell=bash
apache_with_php mysqlnd mysqli apcu ctype dom fileinfo gd iconv intl mbstring xml xmlreader
mkdir -p var/www/html
tar -c -C "$PACKAGES/usr/share/mediawiki" --anchored --exclude=./{LocalSettings.php,config,extensions*,images,skins/*} . |
    tar -x -C var/www/html
find var/www/html -path '*/i18n/*' -name '*.json' ! -name en.json -delete
# Debian's defaults write to directories that the image lacks.
echo '<?php' >var/www/html/includes/PlatformSettings.php
install -m 644 lab/{LocalSettings,ping}.php var/www/html
install -d -o 33 -g 33 var/www/html/images

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["apache2", "-f", "/lab/apache.conf", "-DFOREGROUND"],
    "Env": ["PATH=/usr/sbin:/usr/bin:/bin"],
    "WorkingDir": "/var/www/html",
    "ExposedPorts": {"80/tcp": {}},
    "StopSignal": "SIGWINCH"
}'
