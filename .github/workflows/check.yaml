# Runs .ci/run and the README's quick start, and builds the images and the command for macOS, for every change and before a release.
name: check
on:
  pull_request:
  push:
    branches: [main]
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
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/ci

  # Docker on Apple Silicon builds for Linux on arm64.
  quick-start:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: azure/setup-helm@v4
      - uses: helm/kind-action@v1
        with: { install_only: true }
      - run: scripts/check/quick-start
      - name: Paste the quick start again
        run: scripts/check/quick-start

  # Each runner cross-compiles the images for the other architecture. scripts/build/images checks their labels and sizes.
  images:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: arm64 }
          - { runner: ubuntu-24.04-arm, arch: amd64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: scripts/build/images
        env:
          TARGETARCH: ${{ matrix.arch }}

  # A release publishes these archives.
  macos:
    strategy:
      matrix:
        include:
          - { runner: macos-15, arch: arm64 }
          - { runner: macos-15-intel, arch: amd64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: scripts/ci/run-step rust
      - run: scripts/build/macos build target/build/${{ matrix.arch }}/assets
        env:
          PROFILE: ${{ github.ref_type == 'tag' && 'dist' || 'dev' }}
      - uses: actions/upload-artifact@v7
        if: github.ref_type == 'tag'
        with:
          name: build-${{ matrix.runner }}
          path: target/build
          if-no-files-found: error
