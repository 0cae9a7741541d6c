# Builds two images. Each contains one static binary, the public CA certificates and the license notices, and has no base image.
#
#   docker build --target quorate --tag quorate:dev .
#   docker build --target registrator --tag quorate-registrator:dev .
#
# With `--build-arg PROFILE=dev`, the build is quicker and the binary is unoptimized. `make image` sets the other build arguments.
# The largest compiler process needs 1.3 GiB of memory with PROFILE=dev, and 3.2 GiB without it.
# To build for another architecture, use `TARGETARCH=arm64 make image`, or `docker buildx build --platform linux/arm64`.
# That needs BuildKit. The binary is cross-compiled, without emulation.
#
# The classic builder runs every stage that precedes the target, so the registrator comes first.

ARG RUST_IMAGE=rust:1.95-bookworm

# The workspace's Cargo manifests, with empty source files.
FROM --platform=${BUILDPLATFORM:-linux} ${RUST_IMAGE} AS manifests
WORKDIR /quorate
COPY Cargo.toml Cargo.lock ./
COPY crates crates
RUN for crate in . crates/*/; do rm -rf "$crate/src" "$crate/tests" && mkdir "$crate/src" && touch "$crate/src/lib.rs"; done && \
    mkdir src/bin crates/quorate-registrator/src/bin && \
    echo 'fn main() {}' | tee src/bin/quorate.rs src/bin/registrator.rs >crates/quorate-registrator/src/bin/registrator.rs

FROM --platform=${BUILDPLATFORM:-linux} ${RUST_IMAGE} AS toolchain
ARG TARGETARCH
WORKDIR /quorate
ENV CARGO_TARGET_DIR=/target CARGO_INCREMENTAL=0
RUN packages="ca-certificates gcc libc6-dev python3"; \
    case ${TARGETARCH}:$(uname -m) in \
      arm64:x86_64) packages="$packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross" cross=aarch64 ;; \
      amd64:aarch64) packages="$packages gcc-x86-64-linux-gnu libc6-dev-amd64-cross" cross=x86_64 ;; \
    esac; \
    { [ -z "$cross" ] || ! command -v rustup >/dev/null || rustup target add "$cross-unknown-linux-gnu"; } && \
    apt-get update && apt-get install -y --no-install-recommends $packages && rm -rf /var/lib/apt/lists/*

COPY --from=manifests /quorate ./
COPY LICENSE ./
COPY packaging packaging
COPY scripts/build/binaries scripts/build/
COPY scripts/generate/notices scripts/generate/

# The files that both images have.
RUN scripts/generate/notices "${TARGETARCH:-$(dpkg --print-architecture)}" image >NOTICES.txt && \
    install -D -m 644 -t /image/licenses LICENSE NOTICES.txt && \
    install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt && \
    install -d -m 1777 /image/tmp

# Each build compiles the dependencies first, so that their layer stays cached until a manifest changes. It then touches the
# source files, because they are older than the placeholders, and cargo compares modification times.
FROM toolchain AS build-registrator
ARG TARGETARCH
ARG PROFILE
RUN scripts/build/binaries static quorate-registrator
COPY src src
COPY crates crates
ARG COMMIT
RUN find src crates -exec touch {} + && \
    programs=$(QUORATE_COMMIT=${COMMIT} scripts/build/binaries static quorate-registrator) && \
    install -m 755 "$programs/quorate-registrator" /image/ && \
    find /image -exec touch --date=@0 {} +

FROM scratch AS registrator
ARG VERSION
ARG COMMIT
ARG SOURCE
LABEL org.opencontainers.image.title="quorate-registrator" \
      org.opencontainers.image.description="Keeps the published ports of a host's containers in etcd" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}" \
      org.opencontainers.image.source="${SOURCE}"
COPY --from=build-registrator /image/ /
ENV PATH=/
WORKDIR /
# The default is root, as in gliderlabs/registrator, because the group ID of the Docker socket differs between hosts. To run
# as a non-root user, pass `--user 65532:$(stat -c %g /var/run/docker.sock)`.
USER 0:0
ENTRYPOINT ["/quorate-registrator"]

FROM toolchain AS build-quorate
ARG TARGETARCH
ARG PROFILE
RUN scripts/build/binaries static quorate
COPY src src
COPY crates crates
ARG COMMIT
RUN find src crates -exec touch {} + && \
    programs=$(QUORATE_COMMIT=${COMMIT} scripts/build/binaries static quorate) && \
    install -m 755 "$programs/quorate" /image/ && \
    find /image -exec touch --date=@0 {} +

FROM scratch AS quorate
ARG VERSION
ARG COMMIT
ARG SOURCE
LABEL org.opencontainers.image.title="quorate" \
      org.opencontainers.image.description="Runs etcd clusters: the operator, and the guard of every member" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}" \
      org.opencontainers.image.source="${SOURCE}"
COPY --from=build-quorate /image/ /
ENV PATH=/
WORKDIR /
# A non-root user, as the restricted Pod Security Standard requires.
USER 65532:65532
ENTRYPOINT ["/quorate"]

# The default target.
FROM registrator
