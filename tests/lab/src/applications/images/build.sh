#!/bin/bash
# `build.sh NAME TAG PACKAGES OUT` makes OUT/image.tar for `docker load`, by NAME/recipe.sh.
#
# PACKAGES is a directory with unpacked Debian packages. A recipe runs in the root of the image, and
# sets CONFIG to the image's configuration. The files beside it go to /lab.
set -euo pipefail
umask 022
RECIPE=$(dirname "$(realpath "$0")")/$1 TAG=$2 PACKAGES=$3 OUT=$4

# Copies paths of the packages, which may be patterns.
files() {
    # shellcheck disable=SC2048,SC2086 # The patterns are expanded there.
    (cd "$PACKAGES" && cp -a --parents --remove-destination $* "$OUT/root")
}

# Copies programs or modules of the packages, with their libraries.
programs() {
    files "$@"
    chroot "$PACKAGES" /bin/bash -c "/bin/bash /usr/bin/ldd $*" | grep -oP '/\S+(?= \()' | sort -u |
        while read -r library; do
            install -D "$PACKAGES$(chroot "$PACKAGES" /bin/busybox realpath "$library")" ".$library"
        done
}

# Copies programs of the installation of conda-forge in CONDA to /usr/local, with their libraries.
conda_programs() {
    mkdir -p usr/local/{bin,lib}
    for name in "$@"; do
        strip -o "usr/local/bin/$name" "$CONDA/bin/$name"
        ldd "$CONDA/bin/$name" | grep -oP "$CONDA/\S+(?= \()" | xargs cp -L -t usr/local/lib
    done
    strip --strip-debug usr/local/lib/libstdc++.so.*
    programs 'lib/*/lib'{dl,m,pthread,resolv,rt}'.so.*'
}

# Copies Python with its clients of PostgreSQL and MongoDB.
python_with_clients() {
    files usr/bin/python3 usr/lib/python3.11 usr/lib/python3/dist-packages
    programs usr/bin/python3.11 'usr/lib/python3.11/lib-dynload/*.so' 'usr/lib/python3/dist-packages/*/*.so'
}

# `apache_with_php EXTENSION…` copies Apache with mod_php, and the command line of PHP.
apache_with_php() {
    user www-data 33 /var/www
    programs usr/sbin/apache2 usr/bin/php8.2 usr/lib/apache2/modules/{libphp8.2,mod_{mpm_prefork,authz_core,dir,mime}}.so
    files etc/mime.types usr/share/zoneinfo/{UTC,Etc}
    mkdir -p etc/php/8.2/{apache2,cli}
    for extension in "$@"; do
        programs "usr/lib/php/*/$extension.so"
        echo "extension=$extension" >>etc/php/8.2/cli/php.ini
    done
    programs 'usr/lib/php/*/opcache.so'
    printf '%s\n' zend_extension=opcache display_errors=off log_errors=on >>etc/php/8.2/cli/php.ini
    cp etc/php/8.2/{cli,apache2}/php.ini
    cp "$RECIPE/../apache.conf" lab
}

# `user NAME ID HOME` adds a user and its group.
user() {
    echo "$1:x:$2:$2::$3:/bin/sh" >>etc/passwd
    echo "$1:x:$2:" >>etc/group
}

mkdir -p "$OUT"/root/{etc,run,root,var}
cd "$OUT/root"
mkdir -m 1777 tmp
ln -s /run var/run
user root 0 /root
programs bin/busybox bin/bash usr/bin/setpriv
for name in $(chroot . /bin/busybox --list); do
    [ -e "bin/$name" ] || [ -e "usr/bin/$name" ] || ln -s busybox "bin/$name"
done
ln -s /bin/busybox usr/bin/env
# The shell of BusyBox prefers its own `setpriv`, which cannot change the user.
ln -sf bash bin/sh
install -D -t lab "$RECIPE"/*
# shellcheck source=/dev/null
. "$RECIPE/recipe.sh"

cd "$OUT"
tar -cf layer.tar --numeric-owner -C root .
layer=$(sha256sum layer.tar | cut -c-64)
cat >config.json <<JSON
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "created": "1970-01-01T00:00:00Z",
 "config": $CONFIG, "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]}}
JSON
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$TAG\"], \"Layers\": [\"layer.tar\"]}]" >manifest.json
tar -cf image.tar --remove-files manifest.json config.json layer.tar
rm -r root
