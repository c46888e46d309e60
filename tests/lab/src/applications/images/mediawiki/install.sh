#!/bin/sh
# Creates the tables. The installer refuses to run if it finds the settings.
MW_CONFIG_FILE=/tmp/none.php exec setpriv --reuid 33 --regid 33 --clear-groups \
    php8.2 maintenance/install.php --confpath /tmp --server http://localhost --pass example-password \
    --dbserver "$MEDIAWIKI_DB_HOST" --dbname "$MEDIAWIKI_DB_NAME" \
    --dbuser "$MEDIAWIKI_DB_USER" --dbpass "$MEDIAWIKI_DB_PASSWORD" Wiki Ann >&2
