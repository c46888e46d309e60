# The steps of the guest in which a WAL receiver reaches PostgreSQL under AppArmor.
# shellcheck shell=bash

back_up_under() {
    back_up_a_database "apparmor=$1"
    prints "$1" docker exec "$(container db)" cat /proc/1/attr/current
}

a_cluster_runs() {
    /opt/jaco-new install
    slow_jaco cluster init
}

it_has_a_target() {
    mkdir /srv/backups
    slow_jaco volume target add local dir://guest/srv/backups
}

a_tap_logs_in_under_the_default_profile() { back_up_under docker-default; }

a_tap_logs_in_beside_an_unconfined_server() { back_up_under unconfined; }

run apparmor the_host_has_a_network the_image_loads a_cluster_runs it_has_a_target \
    a_tap_logs_in_under_the_default_profile \
    a_wal_receiver_may_write_the_setting_and_reload a_tap_logs_in_beside_an_unconfined_server \
    the_daemon_never_crashed
