# Each service fails in another way, and each planted value begins with `hush`.
name: shop

x-fails: &fails
  image: shell:1
  pull_policy: never
  stop_grace_period: 1s
  deploy:
    restart_policy: {delay: 5m}

# Every field that a program can read, for the services whose program prints them.
x-prints: &prints
  <<: *fails
  hostname: hush-hostname
  domainname: hush-domainname
  working_dir: /hush-directory
  extra_hosts: ["hush-host:127.0.0.1"]
  dns_search: [hush-search.test]
  dns_opt: [hush-option]
  environment: {COLOUR: hushword, PIN: hush42, URL: "pg://ann:hush-url@db/shop"}
  labels: {note: hush-label}
  secrets: [password, settings]
  configs: [site]

services:
  # Docker does not create the container.
  security:
    <<: *fails
    security_opt: ["no-new-privileges:hush-security"]
  logging:
    <<: *fails
    logging: {driver: local, options: {max-size: hush-size}}
  storage:
    <<: *fails
    storage_opt: {size: hush-storage}
  directory:
    <<: *fails
    working_dir: /etc/passwd/hush-below

  # Docker does not start it.
  command:
    <<: *fails
    command: ["redis-server --requirepass hush-command"]
  entrypoint:
    <<: *fails
    entrypoint: ["/serve hushentry"]
  user:
    <<: *fails
    user: hushuser:root
  group:
    <<: *fails
    user: root:hush-group
  groups:
    <<: *fails
    group_add: [hushgroups]
  sysctl:
    <<: *fails
    sysctls: {net.core.somaxconn: hush-sysctl}
  tmpfs:
    <<: *fails
    tmpfs: ["/scratch:uid=hush-tmpfs"]
  volume:
    <<: *fails
    volumes: ["broken:/data"]
  job:
    <<: *fails
    command: ["migrate hush-job"]
    deploy: {mode: replicated-job}

  # It starts, and does not become ready.
  exit:
    <<: *prints
    command: [sh, /print, hush-exit]
  check:
    <<: *prints
    healthcheck: {test: "sh /print hush-check", interval: 1s, retries: 1}
  probe:
    <<: *prints
    x-jaco:
      start_limit: 10s
      probe: {exec: {command: [sh, /print, hush-probe]}}
  http:
    <<: *fails
    image: jaco-probe:dev
    x-jaco:
      start_limit: 10s
      probe:
        http: {port: 8080, path: "/ready/hush-path?q=hush-query", headers: {X-Note: hush-header}, status: 204}
  hook:
    <<: *prints
    post_start:
      - command: [sh, -c, "sh /print $$NOTE hush-hook; sleep 600"]
        environment: {NOTE: hush-note}
    x-jaco: {start_limit: 10s}

  # It runs, and its scheduled command does not start.
  cron:
    <<: *fails
    x-jaco:
      cron:
        - {name: tidy, schedule: "@yearly", in: replica, user: hush-cron, command: [sleep, hush-time]}

volumes:
  broken:
    driver_opts: {type: tmpfs, device: tmpfs, o: size=hush-volume}

secrets:
  password: {content: "hushsecret\n"}
  settings: {content: "user: ann\npin: hushpin\n"}

configs:
  site: {content: "key hush-config;\n"}
