# Runs every test, with one job for each suite: before a release, every week, and on request.
name: long
on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        suite: [machine, no-operator, nodes, vm, oldest, kubernetes]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        # The upgrade tests build earlier commits.
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/ci
        with:
          suite: ${{ matrix.suite }}
