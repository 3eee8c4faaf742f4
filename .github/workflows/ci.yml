name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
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
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's, and a test clones it.
      - run: git config --global --add safe.directory '*'
      - run: .ci/run

  full:
    if: github.event_name != 'pull_request'
    needs: gate
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        node: [20, 24]
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory '*'
      - run: .ci/full ${{ matrix.shard }}
