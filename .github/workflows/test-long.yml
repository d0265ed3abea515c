name: test-long

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    # A job may take six hours, so the longest steps of `tests/all --long` each have their own.
    strategy:
      fail-fast: false
      matrix:
        steps:
          - --long --except fuzz --except cases --except soaks --except pgo
          - fuzz
          - cases/crates
          - cases/live/1
          - cases/live/2
          - soaks
          - pgo
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # `upgrade` builds released commits.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      # It installs the rest itself, which takes root.
      - run: sudo --preserve-env=PATH,HOME tests/all ${{ matrix.steps }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            target/test-logs
            tests/suites/fuzz/artifacts
