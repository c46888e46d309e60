#!/bin/sh
# Creates the table and the files of earlier years.
exec python3 /lab/uploads.py install
