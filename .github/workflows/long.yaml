# Runs the four groups of long suites in parallel: before a release, every week, and on request.
name: long
on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  group:
    strategy:
      fail-fast: false
      matrix:
        group: [local, hosts, operator, infrastructure]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        # The upgrade tests build earlier commits.
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/ci
        with:
          group: ${{ matrix.group }}
