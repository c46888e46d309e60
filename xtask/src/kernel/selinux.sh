# The steps of the guest with SELinux in enforcing mode.
#
# Debian 12's policy has no module for containers. Docker starts none with `selinux-enabled`, so it
# runs without that, and the containers are not confined.
# shellcheck shell=bash

the_files_are_labelled() {
    sed -i 's/^SELINUX=.*/SELINUX=enforcing/' /etc/selinux/config
    restorecon -RF / -e /proc -e /sys
}

# The policy lets `ip` enter no namespace, so this host has no neighbour.
a_cluster_runs() {
    test "$(getenforce)" = Enforcing
    ip link add eth0 type veth peer name eth1
    ip address add 192.168.7.1/24 dev eth0
    ip link set eth0 up
    ip link set eth1 up
    /opt/jaco-new install
    slow_jaco cluster init
    mkdir /srv/backups
    slow_jaco volume target add local dir://guest/srv/backups
}

a_site_has_its_route_and_its_secret() {
    make_shop /root/shop
    echo hidden >/root/shop/key
    cat >>/root/shop/compose.yaml <<END
    secrets: [key]
    volumes: [data:/data]
    x-jaco:
      routes: [{domain: shop.test, port: 80, tls: off}]
      backup: {to: local}
secrets: {key: {file: key}}
volumes: {data: {}}
END
    slow_jaco apply /root/shop
    retry prints served busybox wget -qO- --header 'Host: shop.test' http://192.168.7.1/page
    prints hidden inside web cat /run/secrets/key
}

a_backup_is_restored() {
    inside web sh -c 'echo kept >/data/file'
    slow_jaco volume backup shop/web
    inside web rm /data/file
    slow_jaco --yes volume restore shop/web
    prints kept inside web cat /data/file
}

a_wal_receiver_logs_in() { back_up_a_database ''; }

if [[ ${boot:?} == label ]]; then
    run label the_files_are_labelled
else
    run selinux a_cluster_runs a_site_has_its_route_and_its_secret a_backup_is_restored \
        the_image_loads a_wal_receiver_logs_in a_wal_receiver_may_write_the_setting_and_reload \
        the_daemon_never_crashed
fi
