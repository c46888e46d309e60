#!/bin/sh
# Installs the command `jaco` of one release, on Linux or macOS. It starts no daemon.
#
#   JACO_INSTALL_DIR  where to put it (default: ~/.local/bin, or /usr/local/bin for root)
#   JACO_RELEASE_URL  a mirror or a directory with the files of this release
#
# The shell reads up to the last brace before it runs anything, so a cut copy does nothing.
{
set -eu

# `cargo xtask dist --packages` fills these in, and signs the result as the release's install.sh.
version='@VERSION@'
default_address='@ADDRESS@'
digests='@DIGESTS@'

main() {
    if [ $# -gt 0 ]; then
        fail "this script takes no arguments" "set JACO_INSTALL_DIR or JACO_RELEASE_URL instead"
    fi
    require uname id sed mktemp tar gzip
    choose_archive
    choose_address
    choose_directory
    if is_installed_otherwise; then
        keep_installed
        return
    fi
    make_scratch
    download
    verify
    unpack
    mv -f "$scratch/jaco" "$target"
    say "Installed jaco $version as $target."
    explain_path
}

# Sets $name, $archive and $expected_digest.
choose_archive() {
    system=$(uname -s)
    processor=$(uname -m)
    case $system in
        Linux) system=linux ;;
        Darwin) system=darwin ;;
        *) fail "JACO does not run on $system" "use Linux or macOS" ;;
    esac
    case $processor in
        x86_64) processor=amd64 ;;
        aarch64) processor=arm64 ;;
    esac
    if [ "$system" = darwin ] && is_apple_silicon; then processor=arm64; fi
    name=jaco-$version-$system-$processor
    archive=$name.tar.gz
    expected_digest=$(say "$digests" | sed -n "s|  $archive\$||p")
    if [ -z "$expected_digest" ]; then
        fail "release $version has no archive for $system on $processor" \
            "use another machine, or build JACO from its source"
    fi
}

# Under Rosetta, uname reports an Intel processor.
is_apple_silicon() {
    [ "$(PATH=$PATH:/usr/sbin sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]
}

# Sets $address, and $shown_address, which has no login and no query.
choose_address() {
    address=${JACO_RELEASE_URL:-$default_address}
    if [ -z "$address" ]; then
        fail "this release was made without an address" \
            "set JACO_RELEASE_URL to the URL or directory that has $archive"
    fi
    address=${address%/}
    shown_address=$(say "$address" | sed -e 's|://.*@|://|' -e 's|?.*||')
}

# Sets $directory and $target.
choose_directory() {
    if [ -n "${JACO_INSTALL_DIR:-}" ]; then
        directory=$JACO_INSTALL_DIR
    elif [ "$(id -u)" = 0 ]; then
        directory=/usr/local/bin
    elif [ -n "${HOME:-}" ]; then
        directory=${HOME%/}/.local/bin
    else
        fail "HOME is not set" "set JACO_INSTALL_DIR to the directory for jaco"
    fi
    case $directory in
        /*) ;;
        *) directory=$PWD/$directory ;;
    esac
    target=${directory%/}/jaco
    if [ -d "$target" ]; then
        fail "$target is a directory" "set JACO_INSTALL_DIR to another directory"
    fi
}

# On a node, jacod links to jaco. A new file there would skip the checks of an upgrade.
is_installed_otherwise() {
    [ -e "$directory/jacod" ] || [ -L "$target" ]
}

keep_installed() {
    if is_this_version "$target"; then
        say "$target is already $version."
    elif [ -L "$target" ]; then
        fail "$target is a link, which this script does not replace" \
            "upgrade it in the way that it was installed, or set JACO_INSTALL_DIR"
    else
        fail "$target is also the daemon of this host" \
            "give $archive to jaco self-upgrade --file or --url, or upgrade the package"
    fi
}

# Sets $scratch. Beside the target, the rename is atomic, and /tmp need not allow programs to run.
make_scratch() {
    if ! mkdir -p "$directory" || ! scratch=$(mktemp -d "$directory/.jaco.XXXXXX"); then
        fail "cannot write to $directory" "set JACO_INSTALL_DIR to a directory of your own"
    fi
    trap 'rm -rf "$scratch"' EXIT
    trap 'exit 1' HUP INT PIPE TERM
}

download() {
    say "Fetching $archive"
    if ! read_archive >"$scratch/archive"; then
        fail "cannot fetch $archive from $shown_address" \
            "try again, or set JACO_RELEASE_URL to a mirror or directory of release $version"
    fi
}

read_archive() {
    case $address in
        *://*)
            require curl
            if [ -t 2 ]; then progress=--progress-bar; else progress=--silent; fi
            curl --fail "$progress" --show-error --location --globoff \
                --connect-timeout 30 --speed-time 60 --url "$address/$archive"
            ;;
        *)
            if [ ! -d "$address/" ]; then
                fail "the release address is neither a URL nor a directory" \
                    "correct JACO_RELEASE_URL; a URL starts with https://"
            fi
            cat -- "$address/$archive"
            ;;
    esac
}

verify() {
    if has sha256sum; then
        digest=$(sha256sum <"$scratch/archive")
    elif has shasum; then
        digest=$(shasum -a 256 <"$scratch/archive")
    else
        fail "cannot verify $archive without sha256sum or shasum" "install one of them"
    fi
    if [ "${digest%% *}" != "$expected_digest" ]; then
        fail "$archive from $shown_address has the wrong checksum" \
            "try again; if it stays wrong, the file there is damaged or is not of this release"
    fi
}

# The file is written by the shell, so it gets neither the archive's owner nor its attributes.
unpack() {
    if ! tar -xzOf - "$name/jaco" <"$scratch/archive" >"$scratch/jaco"; then
        fail "cannot unpack $archive in $directory" "check that its disk has room"
    fi
    chmod 755 "$scratch/jaco"
    if ! is_this_version "$scratch/jaco"; then
        fail "the binary of $archive does not run in $directory" \
            "if that is mounted with noexec, set JACO_INSTALL_DIR to another directory"
    fi
}

is_this_version() {
    [ "$("$1" --version </dev/null)" = "$version" ]
}

explain_path() {
    found=$(command -v jaco || true)
    if [ "$found" = "$target" ]; then return; fi
    if [ -n "${GITHUB_PATH:-}" ]; then
        say "$directory" >>"$GITHUB_PATH"
        say "The next steps of this job have it in their PATH."
        return
    fi
    if [ -n "$found" ]; then say "Your shell finds $found instead."; fi
    quoted=\'$(say "$directory" | sed "s/'/'\\\\''/g")\'
    say "To put it in your PATH, run this line, and add it to your shell's profile:"
    case ${SHELL:-} in
        */fish) say "  fish_add_path --move $quoted" ;;
        *) say "  export PATH=$quoted:\"\$PATH\"" ;;
    esac
}

require() {
    for program in "$@"; do
        if ! has "$program"; then fail "$program is missing" "install it, and try again"; fi
    done
}

has() {
    command -v "$1" >/dev/null
}

say() {
    printf '%s\n' "$1"
}

fail() {
    printf 'Error: %s\n  hint: %s\n' "$1" "$2" >&2
    exit 1
}

main "$@"
}
