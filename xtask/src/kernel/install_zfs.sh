# Installs OpenZFS into the Debian in $1, and compiles its module for the kernel $2.
# shellcheck shell=bash

root=$1 kernel=$2
apt=$root/tmp/apt
mkdir -p "$apt/lists/partial" "$apt/archives/partial"

# The machine's sources have the headers of the kernel, which came from them too. ZFS is in `contrib`.
{
    cat /etc/apt/sources.list 2>/dev/null || true
    grep '^deb ' "$root/etc/apt/sources.list" | sed 's/ main$/ contrib/'
} >"$apt/sources.list"
options=(
    --option "Dir::Etc::sourcelist=$apt/sources.list"
    --option "Dir::State::Lists=$apt/lists"
    --option "Dir::State::status=$root/var/lib/dpkg/status"
    --option "Dir::Cache=$apt"
    --option APT::Sandbox::User=root
)
apt-get "${options[@]}" --quiet update
apt-get "${options[@]}" --quiet --yes --download-only --no-install-recommends install \
    "linux-headers-$kernel" zfs-dkms zfsutils-linux

# Package scripts must not touch the machine's mounts or processes.
DEBIAN_FRONTEND=noninteractive unshare --net --mount --pid --fork --mount-proc="$root/proc" \
    chroot "$root" sh -ec 'dpkg --unpack /tmp/apt/archives/*.deb; dpkg --configure --pending'
rm -r "$apt"
