# The steps of the guest in which a WAL receiver reaches PostgreSQL under AppArmor.
# shellcheck shell=bash

slow_jaco() { timeout 500 jaco --request-timeout 60s "$@"; }

# Runs the server with the profile $1. Its backup needs a WAL receiver with both kinds of login.
back_up_under() {
    mkdir -p /root/shop
    cat >/root/shop/compose.yaml <<END
services:
  db:
    image: postgres:15
    pull_policy: never
    environment: {POSTGRES_PASSWORD_FILE: /password}
    security_opt: [apparmor=$1]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -U postgres, interval: 10s, retries: 40}
    x-jaco: {capture: postgres, backup: {to: local}}
volumes: {data: {}}
END
    slow_jaco apply /root/shop
    prints "$1" docker exec "$(container db)" cat /proc/1/attr/current
    slow_jaco volume backup shop/db
}

the_image_loads() { docker load --input /opt/postgres.tar; }

a_cluster_runs() {
    /opt/jaco-new install
    slow_jaco cluster init
}

it_has_a_target() {
    mkdir /srv/backups
    slow_jaco volume target add local dir://guest/srv/backups
}

a_tap_logs_in_under_the_default_profile() { back_up_under docker-default; }

# One host is never in sync, so a container with the rights of a WAL receiver takes those steps.
that_profile_permits_the_setting_and_the_reload() {
    docker run --rm --pid "container:$(container db)" --user 999:999 --cap-drop ALL --read-only \
        --network none --security-opt no-new-privileges postgres:15 sh -ec \
        'echo >/proc/1/root/dev/shm/setting; echo >>/proc/1/cwd/postgresql.auto.conf; kill -HUP 1'
    retry prints 'received SIGHUP' docker logs "$(container db)"
}

a_tap_logs_in_beside_an_unconfined_server() { back_up_under unconfined; }

run apparmor the_host_has_a_network the_image_loads a_cluster_runs it_has_a_target \
    a_tap_logs_in_under_the_default_profile \
    that_profile_permits_the_setting_and_the_reload a_tap_logs_in_beside_an_unconfined_server \
    the_daemon_never_crashed
