# Runs `make lint`, `make test`, and `make e2e` on kind, for every change and before a release.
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
      - uses: actions/checkout@v4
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
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      # This version runs Kubernetes 1.36.
      - run: go install sigs.k8s.io/kind@v0.32.0
      # No test may be skipped.
      - run: >-
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" QUORATE_TEST_ALLOWED_SKIPS= KIND_LOGS=target/kind
          scripts/kind make e2e
      - run: sudo chown -R "$USER" ~/.cache ~/.cargo .
        if: always()
      - uses: actions/upload-artifact@v4
        if: failure()
        with: { name: kind-logs, path: target/kind, overwrite: true }
