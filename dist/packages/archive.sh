# The tar.gz archive.
# shellcheck shell=bash

build() {
    fixed_tar --format=ustar --mode=u=rwX,go=rX -C "$CONTENTS/.." -c "${CONTENTS##*/}" |
        gzip --no-name >"$OUTPUT"
}

check() {
    tar -xf "$OUTPUT"
    diff --recursive --no-dereference "${CONTENTS##*/}" "$CONTENTS"
}
