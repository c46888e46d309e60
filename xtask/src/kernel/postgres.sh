# The steps that the guests with a security module share.
# shellcheck shell=bash

the_image_loads() { docker load --input /opt/postgres.tar; }

# Runs a server with the security options $1. Its backup needs a WAL receiver with both kinds of login.
back_up_a_database() {
    mkdir -p /root/bank
    cat >/root/bank/compose.yaml <<END
services:
  db:
    image: postgres:15
    pull_policy: never
    environment: {POSTGRES_PASSWORD_FILE: /password}
    security_opt: [$1]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -U postgres, interval: 10s, retries: 40}
    x-jaco: {capture: postgres, backup: {to: local}}
volumes: {data: {}}
END
    slow_jaco apply /root/bank
    slow_jaco volume backup bank/db
}

# One host is never in sync, so a container with the rights of a WAL receiver takes those steps.
a_wal_receiver_may_write_the_setting_and_reload() {
    docker run --rm --pid "container:$(container db)" --user 999:999 --cap-drop ALL --read-only \
        --network none --security-opt no-new-privileges postgres:15 sh -ec \
        'echo >/proc/1/root/dev/shm/setting; echo >>/proc/1/cwd/postgresql.auto.conf; kill -HUP 1'
    retry prints 'received SIGHUP' docker logs "$(container db)"
}
