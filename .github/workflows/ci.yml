# Runs .ci/run, which is the one definition of CI. The other workflows call this one for each change and before a
# release. On its own, it runs the full level every night.
name: CI

on:
  workflow_call:
    inputs:
      level:
        description: The argument of .ci/run, which is "full" or empty
        type: string
        default: ''
  schedule:
    - cron: '43 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      LEVEL: ${{ contains(fromJSON('["schedule", "workflow_dispatch"]'), github.event_name) && 'full' || inputs.level }}
      ASTERISK_MIRROR: ${{ vars.ASTERISK_MIRROR }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Some tests build earlier releases from the git history.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # Ubuntu needs Debian's keys to unpack Debian systems.
      - run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      # The test servers run in Linux namespaces, which need root. Git refuses a checkout of another user.
      - run: sudo git config --system --add safe.directory "$PWD"
      - run: sudo --preserve-env=ASTERISK_MIRROR env "PATH=$PATH" .ci/run ${LEVEL:+"$LEVEL"}
