# The steps of the guest with an encrypted disk.
# shellcheck shell=bash

passphrase='open the disk'
marker=only-on-the-encrypted-disk

files_with_the_marker() { grep -rls --devices=skip $marker "$@"; }

the_host_has_a_spare_disk() {
    truncate --size 20G /opt/spare
    cat >/etc/systemd/system/spare.service <<END
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'modprobe loop && ln -s \$\$(losetup --find --show /opt/spare) /dev/sdb'
[Install]
WantedBy=multi-user.target
END
    systemctl enable --now spare
    # Unlike a real disk, this one appears only late in the boot.
    local device='/etc/systemd/system/dev-disk-by\x2dlabel-secure.device.d'
    mkdir "$device"
    printf '[Unit]\nJobRunningTimeoutSec=infinity\n' >"$device/late.conf"
    # After the reboot, these steps must run while Docker waits.
    sed -i 's/docker.service //' /etc/systemd/system/test.service
}

the_recipe_runs_as_written() {
    sed -n '/^```sh$/,/^```$/p' /opt/encryption.md | grep -v '^```' >/root/recipe
    yes "$passphrase" | bash -ex /root/recipe
}

a_service_runs() {
    /opt/jaco-new install
    jaco --request-timeout 60s cluster init
    make_shop /root/shop
    echo "    environment: {PASSWORD: $marker}" >>/root/shop/compose.yaml
    timeout 400 jaco --request-timeout 60s apply /root/shop
    retry from_outside
}

# systemd gives up on most devices after 90 seconds, and a person may come much later.
only_ssh_runs_while_the_disk_is_locked() {
    retry prints secure systemd-tty-ask-password-agent --list
    sleep 95
    systemctl is-active ssh
    if pgrep --exact 'jacod?|dockerd|containerd'; then false; fi
}

the_plain_disk_has_no_secret() {
    test -z "$(find /etc/jaco /var/lib/jaco -mindepth 1)"
    test -z "$(files_with_the_marker /etc /var/lib /var/log /var/tmp)"
}

type_the_passphrase() {
    # The prompt discards what is typed before it appears.
    retry grep -qsi passphrase /run/terminal
    echo "$passphrase"
    # The terminal stays open until the answer has been read.
    retry mountpoint --quiet /secure
}

the_passphrase_brings_the_service_back() {
    type_the_passphrase | script -qefc systemd-tty-ask-password-agent /run/terminal
    retry systemctl is-active jaco
    retry from_outside
    files_with_the_marker /secure/var/lib/docker/containers
    test "$(swapon --show=NAME --noheadings)" = /secure/swap
}

a_purge_empties_the_mounted_directories() {
    test -e /secure/var/lib/jaco/node/id
    timeout 180 jaco --yes uninstall --purge --force
    test -z "$(find /secure/etc/jaco /secure/var/lib/jaco -mindepth 1)"
}

if [[ ${boot:?} == encrypt ]]; then
    run encrypt the_host_has_a_network the_host_has_a_spare_disk the_recipe_runs_as_written \
        a_service_runs
else
    run unlock the_host_has_a_network only_ssh_runs_while_the_disk_is_locked \
        the_plain_disk_has_no_secret the_passphrase_brings_the_service_back \
        the_daemon_never_crashed a_purge_empties_the_mounted_directories
fi
