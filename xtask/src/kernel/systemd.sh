# The steps of the guest with systemd. A disk starts with iptables-legacy, and has iptables-nft
# after its reboot.

# The laptop is another user in another network namespace, who cannot use the host's socket.
on_laptop() { ip netns exec outside runuser -u laptop -- "$@"; }
remote() { on_laptop timeout 500 /opt/jaco-new --request-timeout 60s "$@"; }
installation() {
    systemctl show --property MainPID --value jaco
    stat --format '%n %y' /usr/local/bin/jaco /etc/jaco/* /etc/systemd/system/jaco.* /etc/group
    container web
}

a_laptop_logs_in() {
    echo '127.0.0.1 localhost guest' >/etc/hosts
    useradd --create-home laptop
    useradd --create-home admin
    echo 'admin ALL=(ALL) NOPASSWD: ALL' >>/etc/sudoers
    on_laptop mkdir /home/laptop/.ssh
    on_laptop ssh-keygen -q -t ed25519 -N '' -f /home/laptop/.ssh/id_ed25519
    install -D /home/laptop/.ssh/id_ed25519.pub /home/admin/.ssh/authorized_keys
    echo "192.168.7.1 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/home/laptop/.ssh/known_hosts
    retry on_laptop ssh admin@192.168.7.1 sudo -n true
}

a_host_without_a_running_docker_is_untouched() {
    systemctl stop docker.socket docker
    local output=$(remote cluster init ssh://admin@192.168.7.1 2>&1)
    systemctl start docker
    grep docker_error <<<"$output"
    test -z "$(find /etc /usr/local /var/lib /var/tmp -name 'jaco*')"
    if id jaco; then false; fi
}

init_over_ssh_starts_the_unit() {
    prints 'guest is now a member of cluster home' \
        remote cluster init ssh://admin@192.168.7.1 --name home
    if grep 'FAIL\|Error' /tmp/output; then false; fi
    systemctl is-active jaco
    systemctl is-enabled jaco
}

apply_over_ssh_runs_a_service() {
    make_shop /home/laptop/shop
    remote apply /home/laptop/shop
    retry from_outside
}

a_second_run_changes_nothing() {
    local before=$(installation)
    remote cluster init ssh://admin@192.168.7.1 --name home
    remote apply /home/laptop/shop
    test "$(installation)" = "$before"
}

the_first_release_runs_a_service() {
    make_shop /root/shop
    /opt/jaco-old install
    jaco cluster init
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
    mkdir -p /root/files/dir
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

if [[ $boot == ssh ]]; then
    run ssh the_host_has_a_network a_laptop_logs_in a_host_without_a_running_docker_is_untouched \
        init_over_ssh_starts_the_unit apply_over_ssh_runs_a_service a_second_run_changes_nothing \
        the_daemon_never_crashed
elif [[ $boot == install ]]; then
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
