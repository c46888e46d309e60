#!/bin/sh
# Removes JACO with the binary beside this file. Takes the flags of `jaco uninstall`.
exec "$(dirname "$0")/jaco" uninstall "$@"
