# Checks the dependencies for known vulnerabilities: every day, and on request.
name: advisories
on:
  schedule:
    - cron: "43 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - run: scripts/ci/run-step rust
      - run: scripts/ci/run-step advisories
