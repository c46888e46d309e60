# Runs all suites, tries new seeds of the simulator and of the property tests, and fuzzes.
# Also checks the advisories and the Dockerfile. See docs/testing.md.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suites:
    uses: ./.github/workflows/checks.yml
    with:
      command: cargo xtask test --all

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # The newest cargo-audit may need the newest Rust.
    container: rust:1
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: cargo xtask advisories

  dockerfile:
    # Like a laptop with Apple silicon that builds for amd64 hosts.
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: docker build --file dist/Dockerfile --platform linux/amd64 --output target/docker .
      - run: sudo apt-get update && sudo apt-get install --yes qemu-user
      - run: qemu-x86_64 target/docker/jaco --version

  sweep:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # Each night goes on with the corpus of the last.
      - uses: actions/cache@v5
        with:
          path: target/fuzz/runs/*/corpus
          key: corpus-${{ github.run_id }}
          restore-keys: corpus-
      - run: cargo xtask sweep
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failing-inputs
          path: |
            target/fuzz/runs
            !target/fuzz/runs/*/corpus

  properties:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Run the tests of the pure crates with a new seed
        env:
          PROPTEST_RNG_SEED: ${{ github.run_id }}
        run: >
          cargo test --no-fail-fast --package 'jaco-*-core' --package jaco-state
          --package jaco-queries --package jaco-reports
          --package jaco-scheduler --package jaco-wire
