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
        node: [20, 22, 24]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Some tests build earlier releases from the git history.
      - uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      # Unset CI, so that tests that need root or Prometheus are reported as skipped instead of failing.
      - run: unset CI && npm ci && npm test
      - run: unset CI && npm run test:slow
        if: ${{ !cancelled() }}
      # Install the benchmark's packages, so that the next steps also check its adapters for other products.
      - run: npm ci --prefix bench
        if: ${{ !cancelled() }}
      - run: npm run check
        if: ${{ !cancelled() }}
      - run: npm run lint
        if: ${{ !cancelled() }}

  asterisk:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Some tests build earlier releases from the git history.
      - uses: actions/setup-node@v7
        with:
          node-version: 24
          cache: npm
      - run: sudo apt-get update && sudo apt-get install --yes acl debian-archive-keyring mmdebstrap nftables
      - run: npm ci
      # The test servers run in Linux namespaces, which need root. CI stays set, so that a missing tool fails the job.
      - name: Test with the Asterisk of Debian 11
        run: sudo --preserve-env=CI env "PATH=$PATH" npm run test:asterisk -- e2e/asterisk/

  debian:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 24
          cache: npm
      - run: npm ci && npm run deb
      - name: Install the package, and use its service
        run: |
          sudo apt-get install --yes ./lampfield_*.deb
          timeout 60 sh -c 'until sudo lampfield set Custom:lamp INUSE; do sleep 1; done'
          sudo systemctl restart lampfield
          timeout 60 sh -c 'until sudo lampfield get Custom:lamp | grep -x INUSE; do sleep 1; done'
      - run: sudo journalctl --unit lampfield --no-pager
        if: ${{ failure() }}
      - uses: actions/upload-artifact@v7
        with:
          name: debian-package
          path: lampfield_*.deb
          if-no-files-found: error
