name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  quick:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        node: [20, 22, 24, 26]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: ${{ matrix.node }}
      - run: npm test
      - run: node scripts/prepare.mjs
      - run: npx vitest run --project portable

  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # The oldest that package.json allows, and that of deploy/Dockerfile.
        node: [20, 24]
    container:
      # Debian 12 has Redis 7.0, with which the tests compare.
      image: node:${{ matrix.node }}-bookworm
      # Some tests create namespaces and mount small disks, and --init reaps the processes that others kill.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
      # The checkout belongs to another user than the container's, and a test clones it.
      - run: git config --global --add safe.directory '*'
      - run: .ci/run
