#!/bin/sh
# Checks all tables and indexes of the application's database.
exec pg_amcheck --username="$POSTGRES_USER" --install-missing --heapallindexed "$POSTGRES_DB" >&2
