# The steps of the guest with systemd. A disk starts with iptables-legacy, and has iptables-nft
# after its reboot.
# shellcheck shell=bash
# shellcheck disable=SC2155 # The steps check what these commands print.
# shellcheck disable=SC2032,SC2033 # `run ssh` names a boot.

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

the_servers_of_streams_run() {
    docker load --input /opt/streams/image.tar
    timeout 400 jaco apply /opt/streams
}

main_pid() { systemctl show --property MainPID --value jaco; }
answers_in_place_of() { test "$(main_pid)" != "$1" && jaco wait streams --timeout 20s; }

# Sends the command $1 to the clients of `streams.py`, which must not have noticed anything.
tell_clients() {
    local answer
    echo "$1" >&5
    read -r answer <&6
    [[ $answer == ok* ]]
}

restarts_and_upgrades_cut_nothing() {
    local first=$(proxies) daemon
    (cat /opt/jaco-new; echo) | install /dev/stdin /opt/jaco-next
    coproc clients {
        docker run --rm --interactive --network host --env PGPASSWORD=secret streams:1 \
            python3 /streams.py clients 2
    }
    # The shell closes the originals as soon as the clients exit.
    exec 5>&"${clients[1]}" 6<&"${clients[0]}"
    tell_clients check
    for stop in restart 'kill --kill-whom main --signal KILL'; do
        daemon=$(main_pid)
        # shellcheck disable=SC2086 # It may be several words.
        systemctl $stop jaco
        retry answers_in_place_of "$daemon"
        tell_clients check
        test "$(proxies)" = "${first:?}"
    done
    # The first proxy keeps its connections, and the second has none left after the way back.
    for build in /opt/jaco-next jaco.prev; do
        "$build" install
        retry has_proxies 2
        tell_clients check
    done
    cmp "/proc/$(main_pid)/exe" /opt/jaco-new
    tell_clients end
}

a_stop_leaves_no_proxy() {
    retry has_proxies 1
    systemctl stop jaco
    has_proxies 0
    test -z "$(ss -Hnltu 'sport = 80 or sport = 8080 or sport = 9082')"
}

has_restarted() { (($(systemctl show --property NRestarts --value jaco) >= $1)); }

# By default, systemd gives up after five quick starts. The sixty take longer than the 30 s for
# which the proxy serves alone in a larger cluster.
the_site_outlives_a_crash_loop_until_a_stop() {
    systemctl start jaco
    retry from_outside
    trap 'rm /run/systemd/system/jaco.service.d/fail.conf; systemctl daemon-reload' EXIT
    install -D /dev/stdin /run/systemd/system/jaco.service.d/fail.conf <<END
[Service]
ExecStartPre=
ExecStart=
ExecStart=+/bin/false
RestartSec=0.5
END
    systemctl daemon-reload
    systemctl kill --kill-whom main --signal KILL jaco
    retry has_restarted 30
    retry has_restarted 60
    from_outside
    prints 'Address: 10\.' docker exec "$(docker ps --quiet --filter ancestor=box:1)" \
        /busybox nslookup -type=a web.
    systemctl stop jaco
    retry has_proxies 0
}

entry=192.168.7.50
# shellcheck disable=SC2120 # Its arguments are optional.
has_entry() { prints "inet $entry/32" ip "$@" address show dev eth0; }
through_entry() { ip netns exec outside timeout 3 busybox wget -qO- "http://$entry:8080/page"; }
on_second() { JACO_SOCKET=/run/second/jaco.sock jaco "$@"; }

the_unit_adds_the_entry_address() {
    systemctl start jaco
    retry jaco cluster set entry.address=$entry entry.nodes=guest
    retry through_entry
    systemctl restart jaco
    has_entry
}

# The second node is a daemon without Docker, on a link that the guest shares with the laptop.
a_second_node_joins() {
    ip netns add second
    ip -n outside -batch - <<END
link add lan up type bridge
link add second up master lan type veth peer name eth0 netns second
link set eth0 master lan
address delete 192.168.7.9/24 dev eth0
address add 192.168.7.9/24 dev lan
END
    ip -n second -batch - <<END
link set lo up
address add 192.168.7.2/24 dev eth0
link set eth0 up
END
    ip neighbour flush dev eth0
    systemd-run --unit second --property NetworkNamespacePath=/run/netns/second \
        --property RuntimeDirectory=second --property StateDirectory=second \
        --setenv JACO_DATA_DIR=/var/lib/second --setenv JACO_SOCKET=/run/second/jaco.sock \
        --setenv JACO_DOCKER_HOST=unix:///run/second/docker.sock \
        unshare --uts sh -c 'hostname second && exec /opt/jaco-new daemon'
    retry on_second cluster status
    local token=$(jaco -o json node issue-join-token | sed -n 's/.*"token": *"\([^"]*\)".*/\1/p')
    # Without Docker it never becomes ready, so the command fails after the join.
    prints '^Joined' on_second node join --peer 192.168.7.1:7000 --token "$token" --no-systemd-enable
}

# The laptop learns of each move from an announcement, for which the unit must allow packet sockets.
the_entry_address_moves() {
    retry jaco cluster set entry.nodes=second
    retry has_entry -n second
    if has_entry; then false; fi
    retry through_entry
    retry jaco cluster set entry.nodes=guest
    retry has_entry
    retry prints "$(cat /sys/class/net/eth0/address)" ip -n outside neighbour show $entry
    retry through_entry
}

a_stop_hands_the_entry_address_over() {
    jaco cluster set entry.nodes-
    systemctl stop jaco
    if has_entry; then false; fi
    retry has_entry -n second
}

the_last_release_runs_a_service() {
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
    ufw allow 8081,51820/udp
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

doctor_finds_nothing() { ! prints 'WARN\|FAIL' jaco doctor; }

names_and_ports_work_behind_ufw() {
    prints '-P INPUT DROP' iptables -S INPUT
    retry from_outside
    retry prints 'Address: 10\.' inside web nslookup -type=a web.
    test "$(iptables -S | grep -cE '^-A (INPUT|DOCKER-USER) .*jaco')" = 4
    # A problem is listed until its alert has ended.
    retry doctor_finds_nothing
}

stored() { systemctl show --property NFileDescriptorStore --value jaco; }
inspect_web() { docker inspect --format "$1" "$(container web)"; }
in_web_network() { nsenter --net --target "$(inspect_web '{{.State.Pid}}')" "$@"; }

# Publishes the UDP ports $1 of the shop besides its page.
publish_udp() {
    sed -i "s|ports: .*|ports: [8080:80, $1:$1/udp]|" /root/shop/compose.yaml
    timeout 180 jaco apply /root/shop
}

# Sends a datagram from outside to the UDP port $1, at which the shop echoes it. busybox cannot.
send_udp() {
    in_web_network timeout 200 perl -MIO::Socket::INET -e \
        '$s = IO::Socket::INET->new(Proto => "udp", LocalPort => shift); $s->recv($_, 9); $s->send($_)' \
        "$1" &
    retry prints ":$1 " in_web_network ss -Hnlu
    send_once udp "udp/192.168.7.1/$1" echo ip netns exec outside
}

only_proxy_is() { has_proxies 1 && cmp "/proc/$(proxies)/exe" "$1"; }

# The way back, with hundreds of sockets in the store.
the_last_release_gets_its_ports_back() {
    /opt/jaco-new install
    publish_udp 20000-20199
    retry prints '^40[0-9]$' stored
    /opt/jaco-old install
    # The proxy of this version would answer in its place.
    retry only_proxy_is /opt/jaco-old
    retry from_outside
    send_udp 20199
    wait
    grep echo /tmp/udp.reply
    publish_udp 8081
}

# The daemon's start waits for the file /run/go, so that the clients certainly find no daemon. With
# the proxy killed too, only systemd holds the sockets.
clients_wait_during_a_restart() {
    local gateway=$(inspect_web '{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}')
    local query='id\1\0\0\1\0\0\0\0\0\0\3web\0\0\1\0\1'
    install -D /dev/stdin /run/systemd/system/jaco.service.d/wait.conf <<END
[Service]
ExecStartPre=+/bin/sh -c 'touch /run/waits; until rm /run/go; do sleep 1; done'
END
    systemctl daemon-reload
    for stop in 'restart --no-block' 'kill --kill-whom main --signal KILL'; do
        # shellcheck disable=SC2086 # It may be several words.
        systemctl $stop jaco
        retry rm /run/waits
        # shellcheck disable=SC2046 # There may be several.
        kill -KILL $(proxies)
        retry has_proxies 0
        send_once tcp tcp/192.168.7.1/8080 'GET /page HTTP/1.0\r\n\r\n' ip netns exec outside
        send_udp 8081
        send_once dns-udp "udp/$gateway/53" "$query" in_web_network
        send_once dns-tcp "tcp/$gateway/53" "\\0\\25$query" in_web_network
        touch /run/go
        wait
        grep '200 OK' /tmp/tcp.reply
        grep echo /tmp/udp.reply
        for reply in /tmp/dns-{udp,tcp}.reply; do
            # No error, one question, one record.
            prints '80 00 01 00 01' od -An -tx1 "$reply"
        done
    done
}

# Sends the request $3 to /dev/$2 through the command in the other arguments, without a retry. A
# background job writes the reply to /tmp/$1.reply.
send_once() {
    rm -f /tmp/sent
    "${@:4}" timeout 200 bash -c \
        'exec 3<>"/dev/$0" && printf "$1" >&3 && touch /tmp/sent && dd count=1 <&3' \
        "$2" "$3" >"/tmp/$1.reply" &
    retry test -e /tmp/sent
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
    has_proxies 0
    if prints jaco iptables -S; then false; fi
}

this_version_installs_before_docker() {
    systemctl stop docker.socket docker
    groupdel docker
    /opt/jaco-new install
    systemctl is-active jaco
}

# Succeeds if the daemon has logged the cause $1 for its last stop in the boot $2, where 0 is this one.
last_stop_was() {
    local log=$(journalctl --boot="$2" --identifier jacod --output cat)
    test "$(sed -n 's/^daemon is asked to stop cause=//p' <<<"$log" | tail -n 1)" = "$1"
}

this_version_installs() {
    # The journal must outlast the reboot.
    mkdir -p /var/log/journal
    journalctl --flush
    /opt/jaco-new install
    systemctl is-active jaco
}

a_stop_is_recognised() {
    systemctl stop jaco
    systemctl start jaco
    retry last_stop_was Stop 0
}

a_restart_is_recognised() {
    systemctl restart jaco
    retry last_stop_was Restart 0
}

a_shutdown_is_recognised() {
    last_stop_was Shutdown -1
}

if [[ ${boot:?} == stops ]]; then
    run stops the_host_has_a_network this_version_installs a_stop_is_recognised \
        a_restart_is_recognised the_daemon_never_crashed
elif [[ $boot == shutdown ]]; then
    run shutdown a_shutdown_is_recognised
elif [[ $boot == ssh ]]; then
    run ssh the_host_has_a_network a_laptop_logs_in a_host_without_a_running_docker_is_untouched \
        init_over_ssh_starts_the_unit apply_over_ssh_runs_a_service a_second_run_changes_nothing \
        the_servers_of_streams_run the_daemon_never_crashed restarts_and_upgrades_cut_nothing \
        a_stop_leaves_no_proxy the_site_outlives_a_crash_loop_until_a_stop \
        the_unit_adds_the_entry_address a_second_node_joins the_entry_address_moves \
        a_stop_hands_the_entry_address_over
elif [[ $boot == install ]]; then
    run install the_host_has_a_network the_last_release_runs_a_service \
        the_last_release_gets_its_ports_back \
        an_upgrade_keeps_the_container doctor_names_the_ports_that_ufw_closes \
        a_service_with_files_starts files_and_secrets_are_readable resolv_conf_is_as_under_docker \
        names_and_ports_work_behind_ufw the_daemon_never_crashed clients_wait_during_a_restart
    update-alternatives --quiet --set iptables /usr/sbin/iptables-nft
else
    run reboot the_host_has_a_network files_and_secrets_are_readable \
        names_and_ports_work_behind_ufw another_name_server_is_reported the_daemon_never_crashed \
        a_purge_leaves_nothing this_version_installs_before_docker
fi
