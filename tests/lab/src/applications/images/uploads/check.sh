#!/bin/sh
# Checks the files of earlier years, and the log.
exec python3 /lab/uploads.py check
