name: Search

on:
  schedule:
    - cron: '47 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        node: [20, 24]
        stage: [fresh-seeds, scenarios, seeds, properties, large, soak]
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
      - run: .ci/search ${{ matrix.stage }}
        env:
          SEARCH_NODE: ${{ matrix.node }}
