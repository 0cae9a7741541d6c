name: ci
description: Installs Rust and the installers that scripts/tool uses, restores the build cache, and runs .ci/run
inputs:
  group:
    description: The group of long suites to run instead of the checks of every change
    default: ""
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with: { go-version: stable, cache: false }
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }
    - run: rustup toolchain install 1.95 --profile minimal --component clippy,rustfmt && rustup default 1.95
      shell: bash
    - uses: actions/cache@v5
      with:
        path: |
          ~/.cache/quorate
          ~/.cargo/registry
        key: quorate-${{ inputs.group }}-${{ hashFiles('Cargo.lock', 'scripts/tool', 'tests/cluster/**') }}
    # A result from the cache must not replace a run.
    - run: rm -rf ~/.cache/quorate/results
      shell: bash
    - run: sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" .ci/run ${GROUP:+"$GROUP"}
      shell: bash
      env:
        GROUP: ${{ inputs.group }}
        CLUSTER_LOGS: target/cluster-logs
        # Incremental builds would fill the runner's disk.
        CARGO_INCREMENTAL: 0
    - run: sudo chown -R "$USER" ~/.cache ~/.cargo .
      shell: bash
      if: always()
    - uses: actions/upload-artifact@v7
      if: failure()
      with: { name: "cluster-logs-${{ inputs.group }}", path: target/cluster-logs, overwrite: true }
