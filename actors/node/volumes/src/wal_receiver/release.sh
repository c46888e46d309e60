# Lets the commits of a server return without a WAL receiver. It runs in the replica, and needs only a shell.
# The arguments are the server's process, the included file, and the setting in it.
# shellcheck shell=sh
set -e
if [ -e "$2" ]; then
    : >"$2"
fi
settings=/proc/$1/cwd/postgresql.auto.conf
if [ ! -e "$settings" ]; then
    settings=/dev/null
fi
others=
is_copied=false
while IFS= read -r line || [ -n "$line" ]; do
    if [ "$line" = "$3" ]; then
        is_copied=true
    else
        others="$others$line
"
    fi
done <"$settings"
if $is_copied; then
    printf %s "$others" >"$settings"
fi
kill -HUP "$1"
