#!/bin/bash
# The shell of the guide's reader. For each number that is typed, it runs the file of that name in
# the directory $1, between the two marks that `terminal.rs` looks for.

lab_commands=$1
source "$LAB_FILES/functions.sh"
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
unset CI DISPLAY BROWSER "${!DOCKER_C@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
cd || exit
stty columns 120
# Ctrl-C ends only the command.
trap : INT
# A command fails if any part of it does, also in a loop.
trap 'lab_code=$?' ERR

while :; do
    read -r lab_number
    test -f "$lab_commands/$lab_number" || continue
    printf '\e[H\e[2J\e[3J[command %s]\n' "$lab_number"
    lab_code=0
    # shellcheck source=/dev/null
    source "$lab_commands/$lab_number"
    printf '\n[command %s exits with %s]\n' "$lab_number" "$lab_code"
done
