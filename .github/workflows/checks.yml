# Runs all checks of each change. See docs/testing.md.
name: checks

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

# In a called workflow, `github.workflow` is the caller, so one caller does not cancel another.
concurrency:
  group: checks-${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.command && 360 || 120 }}
    # The labs make namespaces and control groups, and keep their engines outside the overlay.
    container:
      image: rust:1.100-bookworm
      options: --privileged --cgroupns=host --init
      volumes: [/var/lib/jaco-lab]
    steps:
      - uses: actions/checkout@v6
        with:
          # The earlier releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache@v5
        with:
          path: |
            target/tools
            target/releases/*/jaco
          key: tools-${{ hashFiles('tests/lab/src/binaries/release.rs', 'xtask/src/test/nextest.rs') }}
      - run: ${{ inputs.command || 'bash .ci/run' }}

  # Finds a test that needs root or a program, and does not say so.
  cargo-test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-slim-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: chown --recursive nobody .
      - run: runuser --user nobody -- cargo test --locked --no-fail-fast
