name: Full tests

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        node: [20, 24]
        # The other stages need Kubernetes or an idle machine.
        stage:
          [tests, load-1, load-2, load-3, lint, types, regressions, seeds, mutants, faults,
           long-1, long-2, long-3, redis-diff, backpressure]
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory '*'
      # .ci/packages takes rclone from conda-forge, because Debian's is too old.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/full ${{ matrix.stage }}
