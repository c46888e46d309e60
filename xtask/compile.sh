#!/bin/bash
# Compiles one crate of the workspace for the demo or the tests (ADR 0033).
#
# This script is RUSTC_WORKSPACE_WRAPPER, so the arguments are the compiler and its flags. It adds
# flags that a profile cannot express, or not without a second build of everything.
set -euo pipefail

name='' directory='' suffix='' previous='' is_test=false is_program=false is_optimised=false
for argument; do
    case $previous:$argument in
    --crate-name:*) name=$argument ;;
    --out-dir:*) directory=$argument ;;
    -C:extra-filename=*) suffix=${argument#*=} ;;
    -C:opt-level=*) is_optimised=true ;;
    --crate-type:bin) is_program=true ;;
    *:--test) is_test=true is_program=true ;;
    esac
    previous=$argument
done

if $is_test; then
    # Cargo optimises a package's tests along with its library, which takes longer than they run.
    set -- "$@" -C opt-level=0
fi

if $is_program && [[ $OSTYPE == linux* ]]; then
    # Otherwise each of thousands of processes would begin by relocating megabytes of pointers.
    set -- "$@" -C relocation-model=dynamic-no-pic
fi

if [[ -e $directory/$name$suffix.d ]]; then
    # Incremental state slows a build down, so only a crate that is compiled again gets it.
    set -- "$@" -C "incremental=$directory/../incremental" -C lto=off
elif $is_optimised; then
    # Each further unit would optimise its own copy of the inlined functions.
    set -- "$@" -C codegen-units=1
fi
exec "$@"
