# Shared by the formats. Each of those defines `build` and `check`, which `cargo xtask dist` calls in
# an empty directory with these variables:
#
#   CONTENTS           the directory of the archive, which has the files that a package installs
#   OUTPUT             the file to build or check
#   VERSION            the semantic version
#   ARCH, MACHINE      the processor, as Debian and as `uname -m` name it
#   LICENSES           the licences of all parts, as an SPDX expression
#   SOURCE_DATE_EPOCH  the time of every file
# shellcheck shell=bash
# shellcheck disable=SC2034 # The formats read the variables.
set -euo pipefail
umask 022
export LC_ALL=C TZ=UTC

SUMMARY='container orchestrator for compose files'
DESCRIPTION='JACO runs compose files on a cluster of 1 to 50 Docker hosts, with rolling
updates, failover, an encrypted container network and automatic HTTPS.'
MAINTAINER='JACO maintainers <maintainers@example.invalid>'
MONITORING=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../monitoring")
HOOKS=$(<"$(dirname "${BASH_SOURCE[0]}")/hooks.sh")

# Lays out the installed files in ./root. Takes the package manager and zsh's directory.
lay_out() {
    place() { install -D -m "${3:-644}" "$CONTENTS/$1" "root/usr/$2"; }
    place jaco local/bin/jaco 755
    ln -s jaco root/usr/local/bin/jacod
    # The sudo of RHEL does not search /usr/local/bin.
    mkdir root/usr/bin
    ln -s ../local/bin/jaco root/usr/bin/jaco
    place jaco.service lib/systemd/system/jaco.service
    place jaco.socket lib/systemd/system/jaco.socket
    # A package that owned /etc/jaco/jacod.yaml would prompt about an existing one, or delete it.
    place jacod.yaml share/jaco/jacod.yaml
    echo "$1" >root/usr/share/jaco/package-manager
    # These are not in the archive, because released binaries reject one with further files.
    install -m 644 "$MONITORING"/{prometheus.yml,rules.yml,grafana.json} root/usr/share/jaco
    place jaco.bash share/bash-completion/completions/jaco
    place jaco.zsh "share/zsh/$2/_jaco"
    place jaco.fish share/fish/vendor_completions.d/jaco.fish
    place jaco.1 share/man/man1/jaco.1
    place jacod.8 share/man/man8/jacod.8
    gzip -9 --no-name root/usr/share/man/*/*
    for file in LICENSE NOTICE README.md THIRD_PARTY_LICENSES jaco.spdx.json; do
        place $file share/doc/jaco/$file
    done
}

# Prints a package script that ends with the command $1.
script() { printf '#!/bin/sh\n%s\n\n%s\n' "$HOOKS" "$1"; }

# Like tar, but the result depends only on names, modes and contents.
fixed_tar() { tar --sort=name --owner=root:0 --group=root:0 --mtime="@$SOURCE_DATE_EPOCH" "$@"; }

# Checks a package that was unpacked into the current directory.
check_unpacked() {
    cmp usr/local/bin/jacod "$CONTENTS/jaco"
    cmp usr/lib/systemd/system/jaco.service "$CONTENTS/jaco.service"
    test -x usr/bin/jaco
}
