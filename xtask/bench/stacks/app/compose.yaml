# An application that queues orders in PostgreSQL for a worker. The edit is a new image of both.
x-app: &app
  image: app:${VERSION:-1}
  secrets: [db_password]
  depends_on: [db]

services:
  web:
    <<: *app
    command: [web]
    healthcheck:
      test: [CMD, /probe, check, "http://127.0.0.1:8000/"]
      interval: 10s
      start_period: 1m
      start_interval: 250ms
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      update_config: {order: start-first}

  worker:
    <<: *app
    command: [worker]
    deploy:
      endpoint_mode: dnsrr
      update_config: {order: start-first}

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    configs:
      - {source: schema.sql, target: /docker-entrypoint-initdb.d/schema.sql}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1]
      interval: 10s
      start_period: 1m
      start_interval: 250ms
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: [node.hostname == node-1]

configs:
  schema.sql: {file: schema.sql}

secrets:
  db_password: {file: sample-password.txt}

volumes:
  data:

x-jaco:
  routes:
    - {domain: web.test, service: web, port: 8000, tls: "off"}
