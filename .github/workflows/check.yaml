# Runs `make lint`, `make test`, and `make e2e` on kind, and builds the images and the command for macOS, for every change and
# before a release.
#
# If the repository variable NIGHTLY_RUNNER names a runner, that runner also runs `make test-all` every night. `ubuntu-24.04`
# skips the long suites that need Kubernetes. A self-hosted runner runs them if it has the variables of scripts/test.
name: check
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_call:
permissions:
  contents: read
concurrency:
  group: check-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
env:
  # Incremental builds would fill the runner's disk.
  CARGO_INCREMENTAL: 0
jobs:
  test:
    if: github.event_name != 'schedule' || vars.NIGHTLY_RUNNER
    runs-on: ${{ github.event_name == 'schedule' && vars.NIGHTLY_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 360
    env:
      # Hosts with systemd are built from the machine's Debian mirror, which Ubuntu does not have.
      QUORATE_TEST_ALLOWED_SKIPS: kubernetes nodes cloud oldest-kubernetes coredns kube-apiserver systemd
    steps:
      - uses: actions/checkout@v7
        # The upgrade tests build earlier commits.
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: scripts/setup promtool:prometheus
      - run: make lint
      # The nightly run repeats the suites that have already passed on this commit.
      - run: rm -rf ~/.cache/quorate/results
      # Test hosts and mounts need root.
      - run: sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" make "$TARGET"
        env:
          TARGET: ${{ github.event_name == 'schedule' && 'test-all' || 'test' }}
      - run: sudo chown -R "$USER" ~/.cache/quorate ~/.cargo
        if: always()

  e2e:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      # This version runs Kubernetes 1.36.
      - run: go install sigs.k8s.io/kind@v0.32.0
      # No test may be skipped.
      - run: >-
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" QUORATE_TEST_ALLOWED_SKIPS= KIND_LOGS=target/kind
          scripts/kind make e2e
      - run: sudo chown -R "$USER" ~/.cache ~/.cargo .
        if: always()
      - uses: actions/upload-artifact@v7
        if: failure()
        with: { name: kind-logs, path: target/kind, overwrite: true }

  # Each runner cross-compiles the images for the other architecture. scripts/image checks their labels and sizes.
  images:
    if: github.event_name != 'schedule'
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: arm64 }
          - { runner: ubuntu-24.04-arm, arch: amd64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: scripts/image
        env:
          TARGETARCH: ${{ matrix.arch }}

  # A release publishes these archives.
  macos:
    if: github.event_name != 'schedule'
    strategy:
      matrix:
        include:
          - { runner: macos-15, arch: arm64 }
          - { runner: macos-15-intel, arch: amd64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: brew install etcd
      - run: scripts/macos build target/build/${{ matrix.arch }}/assets
        env:
          PROFILE: ${{ github.ref_type == 'tag' && 'dist' || 'dev' }}
      - uses: actions/upload-artifact@v7
        if: github.ref_type == 'tag'
        with:
          name: build-${{ matrix.runner }}
          path: target/build
          if-no-files-found: error
