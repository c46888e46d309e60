# A static site. The edit is a new image of `web`.
services:
  web:
    image: site:${VERSION:-1}
    configs:
      - {source: nginx.conf, target: /etc/nginx/nginx.conf}
    stop_signal: SIGQUIT
    healthcheck:
      test: [CMD, /probe, check, "http://127.0.0.1:8080/"]
      interval: 10s
      start_period: 1m
      start_interval: 250ms
    deploy:
      replicas: 3
      endpoint_mode: dnsrr
      update_config: {order: start-first}
      restart_policy: {delay: 0s}

configs:
  nginx.conf: {file: nginx.conf}

x-jaco:
  routes:
    - {domain: web.test, service: web, port: 8080, tls: "off"}
    - {domain: local.test, service: web, port: 8080, tls: "off", lb: {prefer_local: true}}
