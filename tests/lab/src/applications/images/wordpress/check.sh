#!/bin/sh
# Checks that the volume has each file of the program.
set -e -o pipefail
(cd /usr/src/wordpress && find . -type f -exec md5sum {} +) | md5sum -c | sed '/: OK$/d' >&2
