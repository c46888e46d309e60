#!/bin/sh
# Gives the application's collection a second index, which the check compares with the documents.
exec python3 -c 'import pymongo; pymongo.MongoClient().site.uploads.create_index("time")'
