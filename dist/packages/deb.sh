# The package for Debian and Ubuntu.
# shellcheck shell=bash

build() {
    # shellcheck disable=SC2153 # See common.sh.
    local version=${VERSION/-/'~'} doc=root/usr/share/doc/jaco
    lay_out apt vendor-completions
    rm $doc/LICENSE
    cat - "$CONTENTS/NOTICE" >$doc/copyright <<END
The Apache License 2.0 is in /usr/share/common-licenses/Apache-2.0, and the LGPL in
/usr/share/common-licenses/LGPL-2.1.

END
    gzip -9 --no-name >$doc/changelog.gz <<END
jaco ($version) unstable; urgency=medium

  * Release $VERSION.

 -- $MAINTAINER  $(date --rfc-email --date="@$SOURCE_DATE_EPOCH")
END
    install -D -m 644 "$(dirname "${BASH_SOURCE[0]}")/lintian-overrides" \
        root/usr/share/lintian/overrides/jaco

    mkdir root/DEBIAN
    cat >root/DEBIAN/control <<END
Package: jaco
Version: $version
Architecture: $ARCH
Maintainer: $MAINTAINER
Installed-Size: $(du --summarize --apparent-size --block-size=1K root/usr | cut -f 1)
Depends: passwd
Recommends: ca-certificates
Suggests: docker.io | docker-ce
Section: admin
Priority: optional
Description: $SUMMARY
 ${DESCRIPTION//$'\n'/$'\n '}
END
    script 'if [ "$1" = configure ]; then after_install; fi' >root/DEBIAN/postinst
    script 'if [ "$1" = remove ]; then before_removal; fi' >root/DEBIAN/prerm
    script 'if [ "$1" = remove ]; then after_removal; fi' >root/DEBIAN/postrm
    chmod 755 root/DEBIAN/p*
    (cd root && find usr -type f | sort | xargs md5sum >DEBIAN/md5sums)
    find root -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
    dpkg-deb --root-owner-group -Zgzip -z6 --build root "$OUTPUT" >/dev/null
}

check() {
    lintian --allow-root --fail-on error "$OUTPUT"
    dpkg-deb --extract "$OUTPUT" .
    check_unpacked
}
