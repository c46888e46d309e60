# An unrelated deployment in the same cluster. `cargo xtask demo --nodes 3` shows that its
# container can neither resolve nor reach the services of `hello`.
services:
  visitor:
    image: jaco-probe:dev
    pull_policy: never
    environment:
      PROBE_TIMEOUT_MS: "1000"
