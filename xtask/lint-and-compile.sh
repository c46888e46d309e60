#!/bin/bash
# Compiles one crate of the workspace with clippy, then checks its documentation. Warnings fail.
#
# `cargo xtask ci` sets this script as RUSTC_WORKSPACE_WRAPPER, so the arguments are the path of
# rustc and its flags. `cargo clippy` and `cargo doc` report the same, but cannot reuse the build of
# the tests: they analyse all dependencies again.
set -euo pipefail

"${0%/*}/compile.sh" clippy-driver "$@" --deny warnings
shift

flags=(--deny warnings)
case " $* " in
*" --test "* | *" build_script_build "* | *" --print"* | *" -vV "*) exit ;;
# `cargo doc` documents the private items of programs too.
*" --crate-type bin "*) flags+=(--document-private-items --allow rustdoc::private-intra-doc-links) ;;
esac

# Keep all flags but those that select the compiler's output.
while (($#)); do
    case $1 in
    --emit=* | --json=*) ;;
    --out-dir) shift ;;
    *) flags+=("$1") ;;
    esac
    shift
done
pages=$(mktemp -d)
trap 'rm -rf "$pages"' EXIT
rustdoc "${flags[@]}" --out-dir "$pages"
