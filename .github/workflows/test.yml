name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        node: [22, 24]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # Some tests build earlier releases from the history.
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      # With CI set, tests that need root or Prometheus would fail. Without it they are skipped, and say so.
      - run: unset CI && npm ci && npm test
      - run: npm run check
        if: ${{ !cancelled() }}
      - run: npm run lint
        if: ${{ !cancelled() }}
