# `sh -c SCRIPT sh etcd|patroni ADDRESS` runs a program of the packages in /debian, in the ledger's image.
# shellcheck shell=sh
set -eu
if [ "$1" = etcd ]; then
    exec /debian/usr/bin/etcd --name "$2" --data-dir /data/etcd --enable-v2 \
        --listen-peer-urls "http://$2:2380" --initial-advertise-peer-urls "http://$2:2380" \
        --listen-client-urls "http://$2:2379" --advertise-client-urls "http://$2:2379"
fi
chown 999:999 /data /var/run/postgresql
libraries=$(echo /debian/usr/lib/*-linux-gnu)
export PYTHONHOME=/debian/usr PYTHONPATH=/debian/usr/lib/python3/dist-packages LD_LIBRARY_PATH="$libraries"
export PYTHONPYCACHEPREFIX=/data/pycache
# As the first process, Patroni logs in a signal handler, which can deadlock.
setpriv --reuid 999 --regid 999 --clear-groups /debian/usr/bin/python3 /debian/usr/bin/patroni &
wait $!
