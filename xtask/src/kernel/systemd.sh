# The steps of the guest with systemd. The first boot has iptables-legacy, the second iptables-nft.

export HOME=/root SYSTEMD_PAGER=

# Repeats a command until it succeeds, for at most two minutes.
retry() {
    local end=$((SECONDS + 120))
    until "$@"; do
        ((SECONDS < end))
        sleep 2
    done
}
prints() { grep -- "$1" <<<"$("${@:2}" 2>&1 | tee /tmp/output)"; }
container() { docker ps --quiet --filter "label=jaco.service=$1"; }
inside() { docker exec "$(container "$1")" /busybox "${@:2}"; }
from_outside() { ip netns exec outside timeout 3 busybox wget -qO- http://192.168.7.1:8080/page; }

the_host_has_a_network() {
    ip netns add outside
    ip link add eth0 type veth peer name eth0 netns outside
    ip address add 192.168.7.1/24 dev eth0
    ip link set eth0 up
    ip -n outside address add 192.168.7.9/24 dev eth0
    ip -n outside link set eth0 up
}

the_first_release_runs_a_service() {
    mkdir -p /root/{image,shop,files/dir}
    cp /bin/busybox /root/image
    echo served >/root/image/page
    tar -C /root/image -c . | docker import - box:1
    /opt/jaco-old install
    jaco cluster init
    cat >/root/shop/compose.yaml <<END
services:
  web:
    image: box:1
    pull_policy: never
    command: [/busybox, httpd, -f]
    stop_signal: SIGKILL
    ports: ["8080:80"]
END
    timeout 180 jaco apply /root/shop
    retry from_outside
}

an_upgrade_keeps_the_container() {
    local before=$(container web)
    printf 'search corp.test\n' >/etc/resolv.conf
    sed -i s/IPV6=yes/IPV6=no/ /etc/default/ufw
    ufw --force enable
    /opt/jaco-new install
    retry jaco --yes cluster feature raise
    test "$(container web)" = "$before"
}

doctor_names_the_ports_that_ufw_closes() {
    retry prints 'ufw allow 8080/tcp' jaco doctor
    if from_outside; then false; fi
    ufw allow 80,443,7000,7001,8080/tcp
    ufw allow 51820/udp
}

a_service_with_files_starts() {
    echo mounted >/root/files/dir/file
    echo hidden >/root/files/token
    cat >/root/files/compose.yaml <<END
services:
  reader:
    image: box:1
    pull_policy: never
    command: [/busybox, sleep, 1d]
    stop_signal: SIGKILL
    user: "70"
    volumes: ["./dir:/d:ro"]
    secrets: [{source: token, uid: "70", mode: "0400"}]
secrets:
  token: {file: ./token}
END
    timeout 180 jaco apply /root/files
    rm -r /root/files
    systemctl restart jaco
}

files_and_secrets_are_readable() {
    retry prints '^mounted' inside reader cat /d/file
    prints '^hidden' inside reader cat /run/secrets/token
    prints '^70 400' inside reader stat -c '%u %a' /run/secrets/token
}

resolv_conf_is_as_under_docker() {
    prints 'search corp.test' inside reader cat /etc/resolv.conf
    docker exec --user 0 "$(container reader)" /busybox sh -c 'echo >>/etc/resolv.conf'
}

names_and_ports_work_behind_ufw() {
    prints '-P INPUT DROP' iptables -S INPUT
    retry from_outside
    retry prints 'Address: 10\.' inside web nslookup -type=a web.
    test "$(iptables -S | grep -cE '^-A (INPUT|DOCKER-USER) .*jaco')" = 4
    if prints 'WARN\|FAIL' jaco doctor; then false; fi
}

the_daemon_never_crashed() {
    if prints 'code=killed\|code=dumped\|panicked' journalctl -b -u jaco; then false; fi
}

another_name_server_is_reported() {
    systemctl stop jaco
    systemd-run --unit names --service-type exec busybox httpd -f -p 0.0.0.0:53
    systemctl start jaco
    retry prints dns_port_in_use jaco doctor
    systemctl stop names
}

a_purge_leaves_nothing() {
    timeout 180 jaco --yes uninstall --purge --force
    test -z "$(docker ps --all --quiet)"
    test ! -e /var/lib/jaco
    if prints jaco iptables -S; then false; fi
}

this_version_installs_before_docker() {
    systemctl stop docker.socket docker
    groupdel docker
    /opt/jaco-new install
    systemctl is-active jaco
}

run() {
    local passed=0 failed=0
    printf '\nguest: begin %s\n' "$1"
    for step in "${@:2}"; do
        # Run outside the `if`, because the shell ignores `set -e` in a condition.
        (set -ex; "$step") </dev/null &>/tmp/step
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
if [[ ! -d /root/shop ]]; then
    run install the_host_has_a_network the_first_release_runs_a_service \
        an_upgrade_keeps_the_container doctor_names_the_ports_that_ufw_closes \
        a_service_with_files_starts files_and_secrets_are_readable resolv_conf_is_as_under_docker \
        names_and_ports_work_behind_ufw the_daemon_never_crashed
    update-alternatives --quiet --set iptables /usr/sbin/iptables-nft
else
    run reboot the_host_has_a_network files_and_secrets_are_readable \
        names_and_ports_work_behind_ufw another_name_server_is_reported the_daemon_never_crashed \
        a_purge_leaves_nothing this_version_installs_before_docker
fi
