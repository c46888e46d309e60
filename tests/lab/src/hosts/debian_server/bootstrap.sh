# Installs a small Debian server into a directory.
# shellcheck shell=sh
root=$1 suite=$2 mirror=$3

debootstrap --foreign --variant=minbase --include=systemd-sysv,dbus,openssh-server,sudo \
    "$suite" "$root" "$mirror"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/lab"
# The scripts of packages must not touch the machine's firewall, mounts or processes.
unshare --net --mount --pid --fork env --ignore-environment PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    chroot "$root" /debootstrap/debootstrap --second-stage
rm -r "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/*
