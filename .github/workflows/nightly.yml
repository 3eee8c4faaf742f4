# What the release check has no time for. Kubernetes, the real parts and the benchmarks need a machine of their own.
name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        node: [20, 24]
        command:
          - TEST_SIZE=large FAST_CHECK_SEED=$SEED npm run test:all
          - node tools/ci/seeds.mjs coverage
          - node tools/ci/seeds.mjs scenarios $SEED
          - node tools/ci/seeds.mjs fresh $SEED --until $(date -Iseconds -d '1 hour')
          - npm run soak -- --applications 30
          - npm run mutants
          - npm run faults
          - node tools/redis-diff.mjs
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the last release from its commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory '*'
      # .ci/packages takes rclone, Traefik and Kubernetes from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/packages full && node scripts/prepare.mjs
      - run: echo "SEED=$(shuf -i 1000000-1000000000 -n 1)" | tee -a "$GITHUB_ENV"
      - run: ${{ matrix.command }}
