# Makes, signs and drafts a release for a tag. See docs/releasing.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-audit
      # docs/dependencies.md has the reasons.
      - run: cargo audit --ignore RUSTSEC-2024-0437 --ignore RUSTSEC-2025-0057 --ignore RUSTSEC-2023-0071

  build:
    needs: advisories
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    environment: release
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: |
          git config --global --add safe.directory "$PWD"
          grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup target add aarch64-unknown-linux-gnu
      - name: Store the key
        env:
          MINISIGN_KEY: ${{ secrets.MINISIGN_KEY }}
        run: |
          umask 077
          printf '%s\n' "${MINISIGN_KEY:?the secret is not set}" > "$RUNNER_TEMP/minisign.key"
      - run: cargo xtask dist --packages --key "$RUNNER_TEMP/minisign.key"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist/packages

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Install and remove the rpm and the apk
        run: |
          docker run --rm -v "$PWD:/packages:ro" almalinux:9 \
            sh -ec 'dnf install -y /packages/*.x86_64.rpm; jaco version; dnf remove -y jaco'
          docker run --rm -v "$PWD:/packages:ro" alpine:3 \
            sh -ec 'apk add --allow-untrusted /packages/*_x86_64.apk; jaco version; apk del jaco'
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" ./*
