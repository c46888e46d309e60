# Runs a command in an unpacked Debian root, which shows the build at fixed paths.
# Usage, in a new mount namespace: cross.sh ROOT WORKSPACE REGISTRY TARGET_DIR COMMAND...
# shellcheck shell=sh
set -eu
root=$1

show() {
    mkdir -p "$1" "$root$2"
    mount --rbind "$1" "$root$2"
}

show /dev /dev
show /proc /proc
show "$2" /jaco
show "$3" /cargo/registry
show "$4" /target
shift 4
mkdir -p "$root/tmp"
# The package's script would have made this link.
ln -sf gcc "$root/usr/bin/cc"
export RUSTC=/usr/bin/rustc CARGO_HOME=/cargo CARGO_TARGET_DIR=/target TMPDIR=/tmp
exec unshare --root="$root" --wd=/jaco "$@"
