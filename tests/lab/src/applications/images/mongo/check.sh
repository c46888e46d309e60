#!/bin/sh
# Validates each collection with its indexes.
exec python3 <<'PYTHON'
import sys
import pymongo

client = pymongo.MongoClient()
for database in map(client.get_database, client.list_database_names()):
    for collection in database.list_collection_names():
        result = database.command("validate", collection, full=True)
        if not result["valid"]:
            sys.exit(str(result))
PYTHON
