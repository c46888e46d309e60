# Boots the Debian in a directory, by systemd's container interface. It runs as the first process of
# new PID, mount and IPC namespaces.
# shellcheck shell=sh
root=$1 cgroup=$2 sudo_user=$3

cgroup=$(findmnt --types cgroup2 --first-only --noheadings --output TARGET)/$cgroup
mkdir -p "$cgroup"
echo $$ >"$cgroup/cgroup.procs"

mount --bind "$root" "$root"
cd "$root" || exit
mkdir machine
pivot_root . machine
mount -t proc proc /proc
umount --lazy /machine

# Of the kernel's settings, only those of the network belong to this host.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
mount -t sysfs sysfs /sys
mount -o remount,bind,ro /sys
mkdir -p /dev/net
mknod -m 666 /dev/net/tun c 10 200
mount --bind /dev /dev

hostname >/etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" >/etc/hosts
: >/etc/machine-id
: >/etc/resolv.conf
useradd --create-home --password '*' "$sudo_user"
echo "$sudo_user ALL=(ALL:ALL) NOPASSWD: ALL" >/etc/sudoers.d/lab
mkdir /etc/ssh/authorized_keys
cat >/etc/ssh/sshd_config.d/lab.conf <<END
AuthorizedKeysFile /etc/ssh/authorized_keys/%u
AuthenticationMethods publickey
Ciphers aes256-gcm@openssh.com
END
systemctl mask getty.target timers.target

# systemd sees only the groups below its own, and cannot change the machine's clock or kernel.
exec unshare --cgroup sh -ec '
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    exec setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog,-mac_admin,-audit_control \
        env --ignore-environment container=jaco-lab /sbin/init'
