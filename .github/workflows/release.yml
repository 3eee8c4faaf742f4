name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}
  REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}

# Nothing is pushed until the tests have passed, all files are built, and npm and the registry have accepted the login.
# Each target then has its own job, so that a failed one can run again without publishing the others twice.
jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  nightly:
    uses: ./.github/workflows/nightly.yml

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      # The Node.js of deploy/Dockerfile. ci.yml gives the reasons for the rest.
      image: node:24-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the last release from its commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory '*'
      # The check takes Helm, rclone and Traefik from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: >
          npm run release -- --tag "$GITHUB_REF_NAME" --repository "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          --image "${REGISTRY:?set this variable of the repository to HOST/NAMESPACE}/distributed"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: release
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: .ci/logs
          include-hidden-files: true

  verify-npm:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - uses: actions/download-artifact@v8
        with:
          name: release
      # A dry run exchanges the OIDC token and refuses a version that exists, but a failed exchange is only a warning.
      - shell: bash
        run: |
          npm publish "./distributed-${GITHUB_REF_NAME#v}.tgz" --dry-run --loglevel verbose 2>&1 | tee publish.log
          if ! grep -q 'oidc Successfully retrieved' publish.log; then
            echo '::error::npm does not trust this workflow; see "Releasing" in CONTRIBUTING.md'
            exit 1
          fi

  image-and-chart:
    needs: [checks, nightly, verify-npm]
    runs-on: ubuntu-latest
    timeout-minutes: 40
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
      - uses: azure/setup-helm@v5
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: release
      - name: Build and try the image of each platform
        run: |
          for platform in linux/amd64 linux/arm64; do
            docker buildx build --file deploy/Dockerfile --platform "$platform" --tag candidate --load .
            test "$(docker run --rm --platform "$platform" candidate --version)" = "${GITHUB_REF_NAME#v}"
          done
      - name: Log in
        env:
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
      - name: Push
        run: |
          docker buildx build --file deploy/Dockerfile --platform linux/amd64,linux/arm64 \
            --tag "$REGISTRY/distributed:${GITHUB_REF_NAME#v}" --push .
          helm push release/distributed-chart-*.tgz "oci://$REGISTRY/charts"

  # After the image, because npm never takes a version twice.
  package:
    needs: image-and-chart
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      id-token: write
    steps:
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: npm publish "./distributed-${GITHUB_REF_NAME#v}.tgz"

  notes:
    needs: package
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" ./*.tgz SHA256SUMS --notes-file NOTES.md --verify-tag
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
