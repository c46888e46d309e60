# The script of a guest that `jaco cluster reboot` reboots. The checks run outside.
# shellcheck shell=bash

cat /proc/sys/kernel/random/boot_id >>/root/boots
if ! test -e /root/is-set-up; then
    echo "127.0.0.1 localhost $(uname -n)" >/etc/hosts
    docker load --input /opt/ledger.tar && /opt/jaco-new install && touch /root/is-set-up
fi

# The end of this script would reboot the guest.
exec journalctl --follow --boot --unit jaco --output cat
