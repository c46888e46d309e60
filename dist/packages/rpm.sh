# The package for RHEL, Fedora and their relatives.
# shellcheck shell=bash

# Prints a scriptlet, in which rpmbuild would expand macros.
scriptlet() { script "$1" | sed 's/%/%%/g'; }

build() {
    lay_out dnf site-functions
    cat >jaco.spec <<END
# The binary is finished, and may be for another processor.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

Name: jaco
Version: ${VERSION/-/\~}
Release: 1
Summary: ${SUMMARY^}
License: $LICENSES
AutoReqProv: no
Requires(post): /usr/sbin/useradd, coreutils, sed
Recommends: ca-certificates
Suggests: docker-ce

%description
$DESCRIPTION

%install
cp -a "$PWD/root/." "%{buildroot}"

%files
%dir /usr/share/jaco
%dir /usr/share/doc/jaco
$(find root ! -type d -printf '/%P\n' | sort | sed -E 's,.*/(LICENSE|NOTICE|THIRD_PARTY_LICENSES)$,%license &,')

%post
$(scriptlet after_install)

%preun
$(scriptlet 'if [ "$1" = 0 ]; then before_removal; fi')

%postun
$(scriptlet 'if [ "$1" = 0 ]; then after_removal; fi')
END
    find root -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
    rpmbuild -bb --quiet --target "$MACHINE-linux" --dbpath "$PWD/db" --define "_topdir $PWD" \
        --define '_buildhost localhost' --define '_binary_payload w6.gzdio' \
        --define 'use_source_date_epoch_as_buildtime 1' \
        --define 'clamp_mtime_to_source_date_epoch 1' jaco.spec >/dev/null
    mv RPMS/*/*.rpm "$OUTPUT"
}

check() {
    rpm --dbpath "$PWD/db" --checksig --quiet "$OUTPUT"
    test "$(rpm --dbpath "$PWD/db" --query --queryformat '%{ARCH}' --package "$OUTPUT")" = "$MACHINE"
    rpm2archive - <"$OUTPUT" | tar -xz
    check_unpacked
}
