#!/bin/sh
# Completes the laptop's root directory $1, which has its three programs. $2 is a binary of JACO.
# The mounts are in the namespace of a lab host, and end with it.
set -eu
cd "$1"

mkdir -p bin dev etc home/ann proc
install -d -m 1777 tmp
mount -t proc proc proc
chroot . busybox --install -s /bin
mount -t tmpfs dev dev
cp --archive /dev/null /dev/tty /dev/urandom dev

# Unlike a released binary, a development build needs libraries.
ldd "$2" | grep --only-matching '/[^ ]*' | xargs --no-run-if-empty cp --parents --target-directory .

cp --parents /etc/hosts /etc/ssl/certs/ca-certificates.crt .
echo 'ann:x:1000:1000::/home/ann:/bin/sh' >etc/passwd
echo 'ann:x:1000:' >etc/group
cp --archive /root/.ssh home/ann
chown --recursive 1000:1000 home/ann
