# The servers of `streams.py`. Its image has the file /password.
name: streams
services:
  web:
    image: streams:1
    pull_policy: never
    command: [python3, /streams.py, serve]
    stop_signal: SIGKILL
    ports: ["9080:9080", "9082:9082/udp"]
  db:
    image: streams:1
    pull_policy: never
    environment: { POSTGRES_PASSWORD_FILE: /password }
    ports: ["5432:5432"]
x-jaco:
  routes:
    - { domain: streams.test, service: web, port: 9080, tls: "off" }
    - { domain: grpc.test, service: web, port: 9081, tls: "off", upstream_protocol: grpc }
    - { domain: before-kill.test, service: web, port: 9080, tls: "off" }
    - { domain: after-kill.test, service: web, port: 9080, tls: "off" }
    - { domain: before-restart.test, service: web, port: 9080, tls: "off" }
    - { domain: after-restart.test, service: web, port: 9080, tls: "off" }
