# The guest of a standby. It runs $agents agents, and loses its power as soon as one ends.
# shellcheck shell=sh
modprobe -a virtio_pci virtio_net
ip address add 10.0.2.15/24 dev eth0
ip link set eth0 up
/tests/socat UNIX-LISTEN:/run/agent.sock,fork TCP:10.0.2.100:1,nodelay &

# Only a sync writes to the disk.
echo 0 >/proc/sys/vm/dirty_writeback_centisecs
echo 50 >/proc/sys/vm/dirty_background_ratio
echo 60 >/proc/sys/vm/dirty_ratio
mkdir /disk
until [ -S /run/agent.sock ] && [ -b /dev/nvme0n1 ]; do busybox sleep 0.2; done
mount -t ext4 -o commit=3600 /dev/nvme0n1 /disk || poweroff -n -f
mkdir /disk/work || poweroff -n -f

for _ in $(busybox seq "${agents:?}"); do
    {
        /tests/jacod volume-agent /run/agent.sock
        echo unsynced >/disk/canary && echo 'guest: wrote the canary'
        poweroff -n -f
    } &
done
wait
