# Builds and tests the macOS client on both processors, for each change and for a release.
name: macos

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      key:
        description: The public key of the release
        type: string
        required: true
      url:
        description: The address of the release
        type: string
        required: true

permissions:
  contents: read

# In a called workflow, `github.workflow` is the caller, so one caller does not cancel another.
concurrency:
  group: macos-${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  client:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { processor: amd64, runner: macos-15-intel }
          - { processor: arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - if: ${{ !inputs.url }}
        run: dist/build-client.sh dev
      - if: inputs.url
        env:
          JACO_RELEASE_KEY: ${{ inputs.key }}
          JACO_RELEASE_URL: ${{ inputs.url }}
        run: dist/build-client.sh
      - if: inputs.url
        uses: actions/upload-artifact@v7
        with:
          name: client-${{ matrix.processor }}
          path: target/client/jaco
          if-no-files-found: error
