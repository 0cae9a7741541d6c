name: ci
description: Installs Rust and the installers that scripts/install-tool uses, restores the build cache, and runs .ci/run
inputs:
  suite:
    description: The suite whose tests all run instead of the checks of every change
    default: ""
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with: { go-version: "1.26.8", cache: false }
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }
    - run: scripts/ci/run-step rust
      shell: bash
    - uses: actions/cache@v5
      with:
        # The system images are left out, because a restored file loses its owner.
        path: |
          ~/.cache/quorate/bin
          ~/.cache/quorate/released
          ~/.cache/quorate/target
          ~/.cache/quorate/tools
          ~/.cargo/registry
        key: quorate-${{ inputs.suite }}-${{ hashFiles('Cargo.lock', 'scripts/install-tool', 'tests/cluster/**') }}
    - run: scripts/ci/run-step ci "$SUITE"
      shell: bash
      env:
        SUITE: ${{ inputs.suite }}
        CLUSTER_LOGS: target/cluster-logs
        # Incremental builds would fill the runner's disk.
        CARGO_INCREMENTAL: 0
    - uses: actions/upload-artifact@v7
      if: failure()
      with: { name: "cluster-logs-${{ inputs.suite }}", path: target/cluster-logs, overwrite: true }
    - uses: actions/upload-artifact@v7
      if: always()
      with: { name: "junit-${{ inputs.suite }}", path: target/nextest/*/*.xml, overwrite: true }
