# A service that every node serves under one domain, with an automatic certificate.
#
# `jaco-probe:dev` is the test workload of this repository; see ../hello.

services:
  web:
    image: jaco-probe:dev
    pull_policy: never
    environment:
      GREETING: come in
    healthcheck:
      test: ["CMD", "/probe", "check", "http://127.0.0.1:8080/health"]
      interval: 1s
      timeout: 2s
      retries: 3
      start_period: 5s
    deploy:
      replicas: 2
      resources:
        limits:
          cpus: "0.50"
          memory: 64M
          pids: 64
