# The start of each script that the Debian guest runs. /opt/boots lists the remaining boots of the
# disk, and $boot becomes the current one.
# shellcheck shell=bash

export HOME=/root SYSTEMD_PAGER=

# Repeats a command until it succeeds, for at most two minutes.
retry() {
    local end=$((SECONDS + 120))
    until "$@"; do
        ((SECONDS < end))
        sleep 2
    done
}
slow_jaco() { timeout 500 jaco --request-timeout 60s "$@"; }
prints() { grep -- "$1" <<<"$("${@:2}" 2>&1 | tee /tmp/output)"; }
container() { docker ps --quiet --filter "label=jaco.service=$1"; }
inside() { docker exec "$(container "$1")" /busybox "${@:2}"; }
proxies() { pgrep --full ' proxy /var/run/jaco/proxy$' || true; }
has_proxies() { test "$(proxies | wc -l)" = "$1"; }
from_outside() { ip netns exec outside timeout 3 busybox wget -qO- http://192.168.7.1:8080/page; }

the_host_has_a_network() {
    ip netns add outside
    ip link add eth0 type veth peer name eth0 netns outside
    ip address add 192.168.7.1/24 dev eth0
    ip link set eth0 up
    ip -n outside address add 192.168.7.9/24 dev eth0
    ip -n outside link set eth0 up
}

# Imports the image, and writes a project that serves a page into the directory $1.
make_shop() {
    mkdir -p /root/image "$1"
    cp /bin/busybox /root/image
    echo served >/root/image/page
    tar -C /root/image -c . | docker import - box:1
    cat >"$1/compose.yaml" <<END
services:
  web:
    image: box:1
    pull_policy: never
    command: [/busybox, httpd, -f]
    stop_signal: SIGKILL
    ports: ["8080:80"]
END
}

the_daemon_never_crashed() {
    if prints 'code=killed\|code=dumped\|panicked' journalctl -b -u jaco; then false; fi
}

run() {
    local passed=0 failed=0
    printf '\nguest: begin %s\n' "$1"
    for step in "${@:2}"; do
        # Run outside the `if`, because the shell ignores `set -e` in a condition.
        (set -ex; "$step") </dev/null &>/tmp/step
        # shellcheck disable=SC2181
        if (($? == 0)); then
            echo "test $step ... ok (at $SECONDS s)"
            ((++passed))
        else
            echo "test $step ... FAILED"
            tail -n 25 /tmp/step /tmp/output
            journalctl -b -u jaco -n 20 -o cat
            ((++failed))
        fi
    done
    printf 'test result: %s passed; %s failed\n' $passed $failed
    printf 'guest: end %s %s\nguest: done\n' "$1" $failed
}

dmesg --console-level err
# shellcheck disable=SC2034 # The steps read it.
boot=$(head -n 1 /opt/boots)
sed -i 1d /opt/boots
