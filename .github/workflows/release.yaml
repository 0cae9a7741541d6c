# Tests and publishes a release when a tag such as v0.1.0 is pushed. See docs/development/releasing.md.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  RELEASE_DIR: target/release-files
  SOURCE: ${{ github.server_url }}/${{ github.repository }}
jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: scripts/release/run-step check "$GITHUB_REF_NAME"

  check:
    needs: version
    uses: ./.github/workflows/check.yaml

  long:
    needs: version
    uses: ./.github/workflows/long.yaml

  build:
    needs: [check, long]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The images get their glibc and CA certificates from the build environment, so it is the same as in the Dockerfile.
    container: { image: "rust:1.95-bookworm", options: --init }
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      # The checkout belongs to another user than the container's, and the build reads its commit.
      - run: scripts/ci/run-step trust
      - run: scripts/release/run-step build
      - uses: actions/upload-artifact@v7
        with:
          name: build-${{ matrix.runner }}
          path: ${{ env.RELEASE_DIR }}/build
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v7
      # scripts/install-tool installs Helm with micromamba.
      - uses: mamba-org/setup-micromamba@v3
        with: { init-shell: none }
      - uses: sigstore/cosign-installer@v3
      # skopeo, Helm and cosign all read Docker's credentials.
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: actions/download-artifact@v8
        with:
          pattern: build-*
          path: ${{ env.RELEASE_DIR }}/build
          merge-multiple: true
      - id: publish
        run: scripts/release/run-step publish "ghcr.io/$GITHUB_REPOSITORY_OWNER"
      - run: scripts/release/run-step sign
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.publish.outputs.registry }}/quorate
          subject-digest: ${{ steps.publish.outputs.quorate }}
          push-to-registry: true
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.publish.outputs.registry }}/quorate-registrator
          subject-digest: ${{ steps.publish.outputs.quorate-registrator }}
          push-to-registry: true
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: ${{ env.RELEASE_DIR }}/assets/*
      - run: scripts/release/run-step announce
        env:
          GH_TOKEN: ${{ github.token }}
