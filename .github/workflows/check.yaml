# Runs `make lint` and `make test` for every change, and `make test-all` every night.
# The jobs run only if the repository variable CHECK is `enabled`.
#
# The end-to-end tests need a Kubernetes node on the same machine, so a hosted runner reports them as skipped. To run them,
# name a self-hosted runner in the variable NIGHTLY_RUNNER, with the variables of scripts/test in its environment.
name: check
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
permissions:
  contents: read
concurrency:
  group: check-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    if: vars.CHECK == 'enabled'
    runs-on: ${{ github.event_name == 'schedule' && vars.NIGHTLY_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 240
    env:
      # Hosts with systemd are built from the machine's Debian mirror, which Ubuntu does not have.
      QUORATE_TEST_ALLOWED_SKIPS: kubernetes coredns kube-apiserver systemd
    steps:
      - uses: actions/checkout@v4
        # The upgrade tests build a released commit.
        with: { fetch-depth: 0 }
      - uses: actions/setup-go@v5
        with: { go-version: stable }
      - run: rustup toolchain install 1.95 --profile minimal --component clippy,rustfmt && rustup default 1.95
      - run: scripts/setup promtool:prometheus
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/quorate
            ~/.cargo/registry
          key: quorate-${{ hashFiles('Cargo.lock') }}
      - run: make lint
      # Test hosts and mounts need root.
      - run: sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" make "$TARGET"
        env:
          TARGET: ${{ github.event_name == 'schedule' && 'test-all' || 'test' }}
      - run: sudo chown -R "$USER" ~/.cache/quorate ~/.cargo
        if: always()
