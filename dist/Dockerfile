# Builds the static Linux binary on any machine with Docker. In the root of the repository:
#
#   docker build --file dist/Dockerfile --platform linux/amd64 --output target/docker .
#
# See "Build the binary" in docs/reference/installation.md.

# A Debian with Rust, rustup and a C compiler.
ARG BASE=rust:1.100-bookworm

# The compiler runs on the builder's own processor, because emulation is many times slower.
FROM --platform=$BUILDPLATFORM $BASE AS toolchain

FROM toolchain AS for-amd64
ENV MACHINE=x86_64 GCC_PACKAGE=gcc-x86-64-linux-gnu

FROM toolchain AS for-arm64
ENV MACHINE=aarch64 GCC_PACKAGE=gcc-aarch64-linux-gnu

FROM for-$TARGETARCH AS build
ARG BUILDARCH TARGETARCH
RUN if [ "$BUILDARCH" != "$TARGETARCH" ]; then \
        apt-get update && \
        apt-get install --yes --no-install-recommends "$GCC_PACKAGE" "libc6-dev-$TARGETARCH-cross" && \
        rustup target add "$MACHINE-unknown-linux-gnu"; \
    fi
# In Debian's cross package for amd64, this linker script names a directory that only amd64 has.
RUN script=/usr/x86_64-linux-gnu/lib/libm.a; \
    if [ -f $script ]; then sed -i 's,/usr/lib/x86_64-linux-gnu/,,g' $script; fi

WORKDIR /jaco
COPY . .
ARG PROFILE=release
ARG CARGO_BUILD_JOBS JACO_COMMIT JACO_BUILT JACO_RELEASE_KEY JACO_RELEASE_URL
# Without --target, the flags would also apply to procedural macros, which cannot be static.
RUN RUSTFLAGS="-C target-feature=+crt-static -C linker=$MACHINE-linux-gnu-gcc" \
    cargo install --locked --path . --profile "$PROFILE" --target "$MACHINE-unknown-linux-gnu" \
        --root /usr/local && \
    rm -r target

FROM scratch
COPY --from=build /usr/local/bin/jaco /
