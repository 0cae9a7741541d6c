# Builds two images. Each contains one static binary, the public CA certificates and the license notices, and has no base image.
#
#   docker build --target quorate --tag quorate:dev .
#   docker build --target registrator --tag quorate-registrator:dev .
#
# `make image` runs these commands with the build arguments below. The file works with both the classic builder and BuildKit.
# To build for another architecture, use `TARGETARCH=arm64 make image`, or `docker buildx build --platform linux/arm64`.
# That needs BuildKit. The binary is cross-compiled, without emulation.

ARG RUST_IMAGE=rust:1.95-bookworm

# The workspace's Cargo manifests, with empty source files.
FROM --platform=${BUILDPLATFORM:-linux} ${RUST_IMAGE} AS manifests
WORKDIR /quorate
COPY Cargo.toml Cargo.lock ./
COPY crates crates
RUN for crate in . crates/*/; do rm -rf "$crate/src" "$crate/tests" && mkdir "$crate/src" && touch "$crate/src/lib.rs"; done && \
    mkdir src/bin && echo 'fn main() {}' | tee src/bin/quorate.rs >src/bin/registrator.rs

FROM --platform=${BUILDPLATFORM:-linux} ${RUST_IMAGE} AS build
ARG TARGETARCH
WORKDIR /quorate
ENV CARGO_TARGET_DIR=/target
RUN packages="ca-certificates gcc libc6-dev python3"; \
    case ${TARGETARCH}:$(uname -m) in \
      arm64:x86_64) packages="$packages gcc-aarch64-linux-gnu libc6-dev-arm64-cross" cross=aarch64 ;; \
      amd64:aarch64) packages="$packages gcc-x86-64-linux-gnu libc6-dev-amd64-cross" cross=x86_64 ;; \
    esac; \
    { [ -z "$cross" ] || ! command -v rustup >/dev/null || rustup target add "$cross-unknown-linux-gnu"; } && \
    apt-get update && apt-get install -y --no-install-recommends $packages && rm -rf /var/lib/apt/lists/*

# Compile the dependencies before copying the source code, so that this layer stays cached until a manifest changes.
COPY --from=manifests /quorate ./
COPY packaging packaging
COPY scripts/compile scripts/static scripts/
RUN TARGETARCH=${TARGETARCH} scripts/static quorate quorate-registrator

COPY src src
COPY crates crates
# cargo compares modification times, and the source files are older than the placeholders that were just compiled.
RUN find src crates -exec touch {} +
COPY LICENSE ./
COPY scripts/notices scripts/
RUN scripts/notices "${TARGETARCH:-$(dpkg --print-architecture)}" image >NOTICES.txt
ARG COMMIT
RUN programs=$(TARGETARCH=${TARGETARCH} QUORATE_COMMIT=${COMMIT} scripts/static quorate quorate-registrator) && \
    for program in quorate quorate-registrator; do \
      root=/image/$program; \
      install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt" && \
      install -m 755 "$programs/$program" "$root/$program" && \
      install -D -m 644 -t "$root/licenses" LICENSE NOTICES.txt && \
      install -d -m 1777 "$root/tmp" || exit 1; \
    done && \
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
COPY --from=build /image/quorate/ /
ENV PATH=/
WORKDIR /
# A non-root user, as the restricted Pod Security Standard requires.
USER 65532:65532
ENTRYPOINT ["/quorate"]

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
COPY --from=build /image/quorate-registrator/ /
ENV PATH=/
WORKDIR /
# The default is root, as in gliderlabs/registrator, because the group ID of the Docker socket differs between hosts. To run
# as a non-root user, pass `--user 65532:$(stat -c %g /var/run/docker.sock)`.
USER 0:0
ENTRYPOINT ["/quorate-registrator"]
