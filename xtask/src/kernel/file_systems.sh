# The steps of the guest with data on ZFS, btrfs, a second disk and tmpfs.
# shellcheck shell=bash

trusted=(/tank/shop /tank/shop/uploads /mnt/btrfs/shop /mnt/btrfs/shop/uploads /mnt/disk)

the_host_has_its_file_systems() {
    modprobe --all loop zfs btrfs
    zfs version
    truncate --size 256M /opt/{pool,btrfs,disk}.img
    zpool create tank /opt/pool.img
    zfs create -p tank/shop/uploads
    mkfs.btrfs --quiet /opt/btrfs.img
    mkfs.ext4 -q /opt/disk.img
    mkdir /mnt/{btrfs,disk,memory}
    mount -o loop /opt/btrfs.img /mnt/btrfs
    btrfs subvolume create /mnt/btrfs/shop
    btrfs subvolume create /mnt/btrfs/shop/uploads
    mount -o loop /opt/disk.img /mnt/disk
}

a_cluster_runs() {
    /opt/jaco-new install
    slow_jaco cluster init
    mkdir /srv/backups
    slow_jaco volume target add local dir://guest/srv/backups
}

# The daemon must also see a mount that is made after its start.
the_apply_names_only_tmpfs() {
    mount -t tmpfs memory /mnt/memory
    make_shop /root/shop
    cat >>/root/shop/compose.yaml <<END
    volumes: [/tank/shop:/zfs, /mnt/btrfs/shop:/btrfs, /mnt/disk:/disk, /mnt/memory:/memory]
    x-jaco: {backup: {to: local, schedule: "0 0 1 1 *"}}
END
    prints '/mnt/memory on guest has the file system tmpfs' slow_jaco apply /root/shop
    test "$(grep --count 'has the file system' /tmp/output)" = 1
    retry from_outside
}

backups_have_each_write_and_read_only_tmpfs_again() {
    python3 /opt/mapped_writes.py "${trusted[@]}" /mnt/memory >/tmp/output
    printf '%s rests\n' "${trusted[@]}" >/tmp/expected
    echo '/mnt/memory is read again' >>/tmp/expected
    diff /tmp/expected /tmp/output
}

a_restore_brings_the_files_back_into_each_file_system() {
    local directory
    for directory in "${trusted[@]}"; do echo changed >"$directory/resting"; done
    slow_jaco --yes volume restore shop/web --overwrite
    for directory in "${trusted[@]}"; do test "$(<"$directory/resting")" = resting; done
    mountpoint /tank/shop/uploads
    btrfs subvolume show /mnt/btrfs/shop/uploads
}

run file-systems the_host_has_a_network the_host_has_its_file_systems a_cluster_runs \
    the_apply_names_only_tmpfs backups_have_each_write_and_read_only_tmpfs_again \
    a_restore_brings_the_files_back_into_each_file_system the_daemon_never_crashed
