# The front of Docker Swarm and Compose: HAProxy on port 80 of each host. JACO has its own.
services:
  front:
    image: haproxy:lts
    command: [haproxy, -f, /front.cfg, -f, /backends.cfg]
    ports:
      - {target: 80, published: 80, mode: host}
    configs: [front.cfg, backends.cfg]
    deploy: {mode: global, endpoint_mode: dnsrr}

# Paths are relative to the stack's compose.yaml.
configs:
  front.cfg: {file: ../front.cfg}
  backends.cfg: {file: backends.cfg}
