# The steps of the guest with the deb. /opt/good and /opt/crashing are releases with one key.
# shellcheck shell=bash
# shellcheck disable=SC2155 # The steps check what these commands print.

install_deb() { dpkg --install /opt/good/*.deb; }
unit() { systemctl show --property "$1" --value "${2:-jaco.service}"; }
starts() { journalctl -b -u jaco.service _PID=1 | grep -c 'Starting '; }
listener() { ss -Hltne 'sport = 8080' | grep -o 'ino:[0-9]*'; }
serves_from_the_first_container() {
    retry from_outside
    test "$(container web)" = "$(cat /root/container)"
}

a_new_package_starts_nothing() {
    install_deb
    test "$(unit ActiveState) $(unit ActiveState jaco.socket)" = 'inactive inactive'
    test "$(unit UnitFileState) $(unit UnitFileState jaco.socket)" = 'disabled disabled'
    prints docker id -Gn jaco
    prints '^root:jaco 640' stat -c '%U:%G %a' /etc/jaco/jacod.yaml
    prints '^jaco:jaco 711' stat -c '%U:%G %a' /var/lib/jaco
}

a_purge_keeps_the_configuration() {
    echo 'history_limit: 7' >>/etc/jaco/jacod.yaml
    cp /etc/jaco/jacod.yaml /root/edited.yaml
    dpkg --purge jaco
    test -d /usr/local/bin
    test -z "$(find /usr -name 'jaco*')"
    cmp /etc/jaco/jacod.yaml /root/edited.yaml
}

the_last_release_runs_a_service() {
    make_shop /root/shop
    mkdir /etc/systemd/system/jaco.service.d
    printf '[Service]\nEnvironment=DROP_IN=kept\n' >/etc/systemd/system/jaco.service.d/test.conf
    /opt/jaco-old install
    jaco cluster init
    timeout 180 jaco apply /root/shop
    retry from_outside
    container web >/root/container
}

a_crashing_upgrade_is_undone() {
    local before=$(cat /etc/systemd/system/jaco.{service,socket}) code=0
    install -D -m 644 /opt/good/minisign.pub /etc/jaco/release-keys/test.pub
    /opt/jaco-new self-upgrade --file /opt/crashing/*.tar.gz &>/tmp/output || code=$?
    ((code == 4))
    grep upgrade_failed /tmp/output
    prints 'status=11/SEGV\|status=6/ABRT' journalctl -b -u jaco
    cmp "/proc/$(unit MainPID)/exe" /opt/jaco-old
    test "$(cat /etc/systemd/system/jaco.{service,socket})" = "$before"
    serves_from_the_first_container
}

the_package_takes_over() {
    local before=$(starts)
    install_deb
    (($(starts) == before + 1))
    cmp "/proc/$(unit MainPID)/exe" /opt/jaco-new
    test "$(realpath "$(unit FragmentPath)")" = /usr/lib/systemd/system/jaco.service
    test "$(unit UnitFileState) $(unit UnitFileState jaco.socket)" = 'enabled enabled'
    test -z "$(find /etc/systemd/system -name 'jaco*' -xtype l)"
    prints DROP_IN=kept unit Environment
    cmp /etc/jaco/jacod.yaml /root/edited.yaml
    serves_from_the_first_container
}

the_binary_leaves_changes_to_apt() {
    if /opt/jaco-new install &>/tmp/output; then false; fi
    grep -w apt /tmp/output
    if jaco self-upgrade --file /opt/good/*.tar.gz &>/tmp/output; then false; fi
    grep -w apt /tmp/output
    test ! -e /etc/systemd/system/jaco.service
}

an_upgrade_restarts_and_enables_a_member() {
    local before=$(starts) socket=$(listener)
    systemctl disable jaco
    install_deb
    (($(starts) == before + 1))
    test "$(unit UnitFileState)" = enabled
    serves_from_the_first_container
    test "$(listener)" = "${socket:?}"
}

the_node_starts_at_boot() {
    retry from_outside
    container web >/root/container
}

an_upgrade_leaves_a_stopped_daemon_stopped() {
    systemctl stop jaco
    has_proxies 0
    install_deb
    test "$(unit ActiveState)" = inactive
    systemctl start jaco
}

a_removal_keeps_data_and_containers() {
    dpkg --purge jaco
    test "$(unit ActiveState) $(unit ActiveState jaco.socket)" = 'inactive inactive'
    test -z "$(find /etc/systemd/system -name 'jaco*' -type l)"
    test -s /var/lib/jaco/node/id
    has_proxies 0
    test "$(container web)" = "$(cat /root/container)"
}

a_package_after_a_removal_starts_nothing() {
    install_deb
    test "$(unit ActiveState) $(unit UnitFileState)" = 'inactive disabled'
    dpkg --remove jaco
}

the_last_release_is_upgraded_from_an_archive() {
    /opt/jaco-old install
    systemctl enable jaco
    /opt/jaco-new self-upgrade --file /opt/good/*.tar.gz
    cmp "/proc/$(unit MainPID)/exe" /opt/jaco-new
    serves_from_the_first_container
}

a_takeover_keeps_the_listening_socket() {
    local socket=$(listener)
    the_package_takes_over
    test "$(listener)" = "${socket:?}"
    test ! -e /usr/local/bin/jaco.prev
}

if [[ ${boot:?} == deb ]]; then
    run deb the_host_has_a_network a_new_package_starts_nothing a_purge_keeps_the_configuration \
        the_last_release_runs_a_service a_crashing_upgrade_is_undone the_package_takes_over \
        the_binary_leaves_changes_to_apt an_upgrade_restarts_and_enables_a_member
else
    run deb-reboot the_host_has_a_network the_node_starts_at_boot \
        an_upgrade_leaves_a_stopped_daemon_stopped a_removal_keeps_data_and_containers \
        a_package_after_a_removal_starts_nothing the_last_release_is_upgraded_from_an_archive \
        a_takeover_keeps_the_listening_socket the_daemon_never_crashed
fi
