#!/bin/sh
# Installs or upgrades JACO with the binary beside this file. Takes the flags of `jaco install`.
exec "$(dirname "$0")/jaco" install "$@"
