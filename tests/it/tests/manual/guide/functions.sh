#!/bin/bash
# Functions for `set-up.sh` and the hidden steps of `directions.md`.

# Runs a command on the host $1, without its network.
on() {
    nsenter --target "$(cat "$LAB_RUN/$1/docker.pid")" --mount --net --uts -- "${@:2}"
}

# Repeats a command until it succeeds, for a minute at most.
eventually() {
    for _ in $(seq 120); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.5
    done
    "$@"
}
