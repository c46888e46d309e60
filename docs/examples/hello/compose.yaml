# A minimal stack: three web replicas that depend on a store, and a client of theirs.
#
# `jaco-probe:dev` is the test workload of this repository, one static binary. `cargo xtask demo`
# builds it and imports it into the engine it starts; no registry has it, hence `pull_policy`.

x-probe: &probe
  image: jaco-probe:dev
  pull_policy: never
  healthcheck:
    test: ["CMD", "/probe", "check", "http://127.0.0.1:8080/health"]
    interval: 1s
    timeout: 2s
    retries: 3
    start_period: 5s
  deploy:
    resources:
      limits:
        cpus: "0.50"
        memory: 64M
        pids: 64

services:
  web:
    <<: *probe
    env_file: web.env
    environment:
      # From hello.env; `--env GREETING=goodbye` overrides it.
      GREETING: ${GREETING:?set it in hello.env}
    depends_on:
      store:
        condition: service_healthy

  store:
    <<: *probe
    volumes:
      - data:/data

  client:
    image: jaco-probe:dev
    pull_policy: never
    command: ["worker"]
    environment:
      PROBE_PEER: http://web:8080/
      PROBE_EVERY_MS: "50"
    depends_on:
      web:
        condition: service_healthy

volumes:
  data: {}
