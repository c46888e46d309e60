# Tests, makes, signs and publishes a release for a pushed tag. A run that is started by hand is a
# trial: it signs with a throwaway key and publishes nothing. See docs/releasing.md.
#
# Only `origin` and `sign` get the secret key. They must run neither cargo nor anything it has built.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/checks.yml
    with:
      command: bash .ci/run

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

  # Finds the version, the key and the address that are built into each binary.
  origin:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    # The environment admits only tags, so a trial has none.
    environment: ${{ github.event_name == 'push' && 'release' || '' }}
    outputs:
      version: ${{ steps.version.outputs.version }}
      url: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ steps.version.outputs.version }}
      key: ${{ steps.public.outputs.key }}
      throwaway-key: ${{ steps.throwaway.outputs.key }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Read the version, which a tag must name
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/v\1/p' Cargo.toml)
          if [ "$GITHUB_EVENT_NAME" = push ] && [ "$GITHUB_REF_NAME" != "$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has $version"
            exit 1
          fi
          echo "version=$version" >> "$GITHUB_OUTPUT"
      - run: sudo apt-get update && sudo apt-get install --yes minisign
      - name: Make a throwaway key
        id: throwaway
        if: github.event_name != 'push'
        run: |
          minisign -G -W -s "$RUNNER_TEMP/throwaway.key" -p "$RUNNER_TEMP/throwaway.pub"
          printf 'key<<END\n%s\nEND\n' "$(cat "$RUNNER_TEMP/throwaway.key")" >> "$GITHUB_OUTPUT"
      - name: Derive the public key
        id: public
        env:
          MINISIGN_KEY: ${{ steps.throwaway.outputs.key || secrets.MINISIGN_KEY }}
        run: |
          umask 077
          printf '%s\n' "${MINISIGN_KEY:?the secret is not set; see docs/releasing.md}" > "$RUNNER_TEMP/minisign.key"
          minisign -R -s "$RUNNER_TEMP/minisign.key" -p "$RUNNER_TEMP/minisign.pub"
          echo "key=$(tail -n 1 "$RUNNER_TEMP/minisign.pub")" >> "$GITHUB_OUTPUT"

  macos:
    needs: origin
    uses: ./.github/workflows/macos.yml
    with:
      key: ${{ needs.origin.outputs.key }}
      url: ${{ needs.origin.outputs.url }}

  build:
    needs: [origin, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: rust:1.100-bookworm
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add aarch64-unknown-linux-gnu
      - uses: actions/download-artifact@v8
        with:
          pattern: client-*
          path: target
      - name: Make the release
        env:
          KEY: ${{ needs.origin.outputs.key }}
          URL: ${{ needs.origin.outputs.url }}
        run: >
          cargo xtask dist --packages --public-key "$KEY" --url "$URL"
          --client target/client-amd64/jaco --client target/client-arm64/jaco
      - uses: actions/upload-artifact@v7
        id: upload
        with:
          name: unsigned
          path: target/dist/packages
          if-no-files-found: error

  # Nodes accept whatever is signed, even if it is only an artifact, so all checks come first.
  sign:
    needs: [tests, advisories, origin, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: ${{ github.event_name == 'push' && 'release' || '' }}
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install --yes minisign
      - uses: actions/download-artifact@v8
        with:
          # Any job of the run can replace the artifact of a name, but not that of an id.
          artifact-ids: ${{ needs.build.outputs.artifact }}
          path: packages
      - name: Sign the release
        env:
          MINISIGN_KEY: ${{ needs.origin.outputs.throwaway-key || secrets.MINISIGN_KEY }}
          VERSION: ${{ needs.origin.outputs.version }}
        run: |
          umask 077
          trap 'rm "$RUNNER_TEMP/minisign.key"' EXIT
          printf '%s\n' "$MINISIGN_KEY" > "$RUNNER_TEMP/minisign.key"
          dist/sign.sh "$RUNNER_TEMP/minisign.key" "$VERSION" packages
      - uses: actions/upload-artifact@v7
        id: upload
        with:
          name: ${{ github.event_name == 'push' && 'packages' || 'trial-do-not-install' }}
          path: packages
          if-no-files-found: error

  install:
    needs: [origin, sign]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v8
        with:
          artifact-ids: ${{ needs.sign.outputs.artifact }}
      - name: Run the install script
        env:
          VERSION: ${{ needs.origin.outputs.version }}
        run: |
          JACO_RELEASE_URL="$PWD" JACO_INSTALL_DIR="$RUNNER_TEMP/bin" sh install.sh
          test "$("$RUNNER_TEMP/bin/jaco" --version)" = "$VERSION"
      - name: Install and remove the rpm and the apk
        if: runner.os == 'Linux'
        run: |
          docker run --rm -v "$PWD:/packages:ro" almalinux:9 \
            sh -ec "dnf install -y /packages/*.$(uname -m).rpm; jaco version; dnf remove -y jaco"
          docker run --rm -v "$PWD:/packages:ro" alpine:3 \
            sh -ec "apk add --allow-untrusted /packages/*_$(uname -m).apk; jaco version; apk del jaco"

  publish:
    if: github.event_name == 'push'
    needs: [origin, sign, install]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          artifact-ids: ${{ needs.sign.outputs.artifact }}
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
          NOTES: |
            ```sh
            curl -fsSL ${{ needs.origin.outputs.url }}/install.sh | sh
            ```

            Read the [changelog](${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/CHANGELOG.md) before you upgrade.
            The files are signed with the key `${{ needs.origin.outputs.key }}`.
        run: >
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME"
          --prerelease="$IS_PRERELEASE" --notes "$NOTES" ./*
