#!/bin/sh
# Checks that the volume has each file of the program.
# shellcheck disable=SC3040 # BusyBox has this option.
set -e -o pipefail
(cd /usr/src/wordpress && find . -type f -exec md5sum {} +) | md5sum -c | sed '/: OK$/d' >&2
