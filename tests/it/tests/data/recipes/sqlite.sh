# Keeps a connection open, as an application does, so that new rows stay in the `-wal` file.
# shellcheck shell=sh
{
    echo "PRAGMA journal_mode=WAL; SELECT count(*) FROM sqlite_schema;"
    echo ".output /tmp/open"
    sleep infinity
} | sqlite3 /data/shop.db
