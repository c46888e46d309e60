#!/bin/sh
# Checks each repository, and the database if it is SQLite.
set -e
export HOME=/data/git
as="setpriv --reuid 1000 --regid 1000 --clear-groups"
for repository in /data/git/repositories/*/*.git; do
    $as git --git-dir="$repository" fsck --strict --no-dangling >&2 || { echo "in $repository" >&2; exit 1; }
done
if [ -z "$GITEA__database__DB_TYPE" ]; then
    findings=$($as sqlite3 -readonly -cmd '.timeout 60000' /data/gitea/gitea.db 'PRAGMA integrity_check')
    [ "$findings" = ok ] || { echo "$findings" >&2; exit 1; }
fi
