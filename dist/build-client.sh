#!/bin/sh
# Builds the client form for this machine, tests that very binary, and copies it to target/client.
# This is a script because `cargo xtask` links the lab, which needs Linux.
#
# Usage: build-client.sh [PROFILE]
# The profile is `dist` by default. For a release, set JACO_RELEASE_KEY and JACO_RELEASE_URL.
set -eu
cd "$(dirname "$0")/.."

profile=${1:-dist}
directory=$profile
if [ "$profile" = dev ]; then
    directory=debug
fi

JACO_COMMIT=$(git describe --always --dirty --abbrev=8 --exclude='*')
JACO_BUILT=$(TZ=UTC git log -1 --format=%cd --date=short-local)
export JACO_COMMIT JACO_BUILT
# Otherwise the C code would be compiled for the builder's version of macOS.
export MACOSX_DEPLOYMENT_TARGET=11.0

cargo test --locked --package jaco --no-default-features --test client \
    --profile "$profile" --target-dir target
mkdir -p target/client
# Unlike cp, it makes a new file. macOS kills a signed program that was overwritten in place.
install "target/$directory/jaco" target/client/jaco
target/client/jaco --version
