name: setup
description: Installs Rust and the installers that scripts/tool uses, and restores the job's build cache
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
        key: quorate-${{ github.job }}-${{ hashFiles('Cargo.lock', 'scripts/tool') }}
