#!/bin/bash
# A stand-in for systemctl on bare lab hosts. It runs the installed jaco.service with the unit's
# user, groups, capabilities and directories and with the variables of its drop-ins, and restarts it
# after a failure. It has no sandbox and no socket activation: the daemon opens its socket itself.
set -eu

unit=/etc/systemd/system/jaco.service
enabled=/etc/systemd/system/multi-user.target.wants/jaco.service
socket=/run/jaco/jaco.sock
# Holds the supervisor's and the daemon's process IDs while they run, `failed` after a crash, and
# `job` while a command stops the daemon.
state=/run/systemd/jaco
# Exists during a shutdown.
stopping=/run/systemd/stopping

setting() { sed -n "s/^$1=//p" "$unit"; }

is_active() { test -e "$state/supervisor"; }

supervise() {
    local capabilities groups variables
    capabilities=-all$(setting AmbientCapabilities | sed 's/ *CAP_/,+/g' | tr '[:upper:]' '[:lower:]')
    groups=$(getent group "$(setting SupplementaryGroups)" | cut -d: -f3)
    mapfile -t variables < <(sed -n 's/^Environment=//p' "$unit".d/*.conf 2>/dev/null)
    trap 'rm -f "$state"/*' EXIT
    trap 'kill "$daemon" 2>/dev/null; wait; exit' TERM
    echo $$ >"$state/supervisor"
    while :; do
        # Nothing listens at NOTIFY_SOCKET, but only a daemon that has one asks for the type of its job.
        env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin JACO_LOG_FORMAT=text \
            NOTIFY_SOCKET=/run/systemd/notify "${variables[@]}" \
            setpriv --reuid "$(setting User)" --regid "$(setting Group)" --groups "$groups" \
            --no-new-privs --inh-caps "$capabilities" --ambient-caps "$capabilities" \
            --bounding-set "$capabilities" -- "$(setting ExecStart)" &
        daemon=$!
        echo "$daemon" >"$state/daemon"
        if wait "$daemon"; then return; fi
        mv "$state/daemon" "$state/failed"
        sleep "$(setting RestartSec)" &
        daemon=$!
        wait "$daemon"
    done
}

start() {
    if is_active; then return; fi
    test -e "$unit" || fail "Unit jaco.service not found."
    install -d -o "$(setting User)" -g "$(setting Group)" "/run/$(setting RuntimeDirectory)"
    install -d -m 755 "$state"
    rm -f "$socket"
    (cd / && setsid --fork "$0" supervise </dev/null >>/var/log/jaco.log 2>&1)
    for _ in $(seq 1200); do
        if test -S "$socket"; then return; fi
        if test -e "$state/failed"; then break; fi
        sleep 0.05
    done
    fail "Job for jaco.service failed: $(tail -n 5 /var/log/jaco.log)"
}

# Stops the daemon in a job of the type $1.
stop() {
    if ! is_active; then return; fi
    (umask 022 && echo "1 jaco.service $1 running" >"$state/job")
    kill "$(cat "$state/supervisor")"
    while is_active; do sleep 0.05; done
}

# Ends in the file that `Host::boot_if_halted` looks for.
shut_down() {
    stop stop
    docker ps --quiet | xargs --no-run-if-empty docker stop || true
    touch /run/systemd/halted
}

request_reboot() {
    if test -e /run/systemd/inhibit-reboot; then fail "Operation inhibited."; fi
    touch "$stopping"
    (cd / && setsid --fork "$0" shut-down </dev/null >>/var/log/jaco.log 2>&1)
}

boot() {
    # Programs recognise a running systemd by this directory: sd_booted(3).
    mkdir -p /run/systemd/system
    if test -L "$enabled"; then start; fi
}

fail() {
    echo "$1" >&2
    exit 1
}

case "$*" in
    supervise) supervise ;;
    default) boot ;;
    reboot) request_reboot ;;
    shut-down) shut_down ;;
    daemon-reload | "reset-failed jaco"*) ;;
    is-system-running) if test -e "$stopping"; then echo stopping; exit 1; else echo running; fi ;;
    "start jaco"*) start ;;
    "list-jobs --no-legend jaco"*) cat "$state/job" 2>/dev/null || true ;;
    "stop jaco"*) stop stop ;;
    "reload jaco"*) kill -HUP "$(cat "$state/daemon")" ;;
    "restart jaco"*) stop restart; start ;;
    "try-restart jaco"*) if is_active; then stop restart; start; fi ;;
    "enable jaco"*) test -L "$enabled" || { mkdir -p "${enabled%/*}"; ln -s "$unit" "$enabled"; } ;;
    "disable --now jaco"*) rm -f "$enabled"; stop stop ;;
    "is-enabled jaco"*) if test -L "$enabled"; then echo enabled; else echo disabled; exit 1; fi ;;
    "is-active jaco"*) if is_active; then echo active; else echo inactive; exit 3; fi ;;
    "show --property MainPID --value jaco"*) cat "$state/daemon" 2>/dev/null || echo 0 ;;
    *) fail "the lab's systemctl does not support: $*" ;;
esac
