#!/bin/sh
# Converts the uploads to a form that the earlier release cannot read, and crashes.
set -e
find /app/media -name '*.png' -exec gzip {} +
echo "the uploads are converted, but the server cannot start" >&2
exit 1
