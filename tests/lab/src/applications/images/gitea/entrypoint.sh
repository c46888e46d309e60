#!/bin/sh
# Writes the settings into an empty volume, and runs Gitea as `git`. It contacts no other host.
# shellcheck disable=SC2154 # The compose file sets the variables.
set -e
[ "$1" = gitea ] || exec "$@"
if [ ! -f /data/gitea/conf/app.ini ]; then
    mkdir -p /data/gitea/conf /data/gitea/log /data/git /data/ssh
    cat >/data/gitea/conf/app.ini <<INI
[repository]
ROOT = /data/git/repositories
[server]
APP_DATA_PATH = /data/gitea
OFFLINE_MODE = true
[database]
DB_TYPE = ${GITEA__database__DB_TYPE:-sqlite3}
PATH = /data/gitea/gitea.db
HOST = $GITEA__database__HOST
NAME = $GITEA__database__NAME
USER = $GITEA__database__USER
PASSWD = $GITEA__database__PASSWD
[session]
PROVIDER = file
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
INI
    chown -R git:git /data/gitea /data/git
fi
HOME=/data/git exec setpriv --reuid 1000 --regid 1000 --clear-groups "$@"
