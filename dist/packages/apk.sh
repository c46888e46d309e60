# The package for Alpine, in the format of apk-v2(5): two gzip streams that form one tar archive.
# Debian has no tool that writes it.
# shellcheck shell=bash

# Prints tar entries without the two blocks that end an archive.
entries() { fixed_tar --blocking-factor=1 --no-recursion -c "$@" | head --bytes=-1024; }

# Prints the entry of a path below ./root, with the checksum that apk keeps in its database.
data_entry() {
    local options='exthdr.name=%d/PaxHeaders/%f,atime:=0,ctime:=0' sum=
    if [[ -L root/$1 ]]; then
        sum=$(readlink --no-newline "root/$1" | sha1sum)
    elif [[ -f root/$1 ]]; then
        sum=$(sha1sum <"root/$1")
    fi
    entries --format=pax --pax-option="$options${sum:+,APK-TOOLS.checksum.SHA1:=${sum%% *}}" \
        -C root "$1"
}

build() {
    lay_out apk site-functions
    {
        find root -mindepth 1 -printf '%P\n' | sort | while read -r path; do data_entry "$path"; done
        head --bytes=1024 /dev/zero
    } | gzip --no-name >data.gz
    cat >.PKGINFO <<END
pkgname = jaco
pkgver = $(sed -E 's/-([a-z]+)\.?/_\1/' <<<"$VERSION")-r0
pkgdesc = ${SUMMARY^}
builddate = $SOURCE_DATE_EPOCH
size = $(du --summarize --bytes root | cut -f 1)
arch = $MACHINE
origin = jaco
license = $LICENSES
depend = /bin/sh
datahash = $(sha256sum data.gz | cut -d ' ' -f 1)
END
    script after_install | tee .post-install >.post-upgrade
    script before_removal >.pre-deinstall
    script after_removal >.post-deinstall
    chmod 755 .p*
    entries --format=ustar .PKGINFO .p* | gzip --no-name | cat - data.gz >"$OUTPUT"
}

check() {
    if command -v apk >/dev/null; then
        apk verify --allow-untrusted "$OUTPUT"
    else
        echo "apk is not installed, so only tar reads ${OUTPUT##*/}"
    fi
    tar --warning=no-unknown-keyword -xzf "$OUTPUT"
    grep --quiet --line-regexp "arch = $MACHINE" .PKGINFO
    gzip --decompress --stdout "$OUTPUT" >whole.tar
    grep --quiet --text "APK-TOOLS.checksum.SHA1=$(sha1sum <usr/local/bin/jaco | cut -c -40)" whole.tar
    check_unpacked
}
