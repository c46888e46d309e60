#!/bin/sh
# Creates the tables. The installer refuses to run if it finds the settings.
set -e
as="setpriv --reuid 33 --regid 33 --clear-groups"
MW_CONFIG_FILE=/tmp/none.php $as php8.2 maintenance/install.php --confpath /tmp --server http://localhost \
    --dbserver "$MEDIAWIKI_DB_HOST" --dbname "$MEDIAWIKI_DB_NAME" \
    --dbuser "$MEDIAWIKI_DB_USER" --dbpass "$MEDIAWIKI_DB_PASSWORD" --pass example-password Wiki Ann >&2
# The installer makes this one table with MyISAM, which fails its check after any crash.
$as php8.2 maintenance/sql.php --query 'ALTER TABLE searchindex ENGINE=InnoDB' >&2
