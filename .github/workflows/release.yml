# Publishes the image, the chart and the packages for a tag such as v1.2.3. See CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

jobs:
  check:
    uses: ./.github/workflows/ci.yml

  # Runs the dependencies' scripts, so it has no right to publish.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
      - uses: azure/setup-helm@v5
      - run: npm ci
      - run: .ci/package "${GITHUB_REF_NAME#v}" "$GITHUB_REPOSITORY" "$RUNNER_TEMP/release"
      - name: Start a cluster from the image, and write to it from the host
        run: |
          docker build -f deploy/Dockerfile -t highwater .
          docker compose -f deploy/compose.yaml up --wait
          docker compose -f deploy/compose.yaml exec -T node-1 highwater cluster health --wait
          node dist/tools/cli/highwater.cjs topic create orders
          echo order | node dist/tools/cli/highwater.cjs produce orders
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: ${{ runner.temp }}/release

  publish:
    needs: [check, build]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    environment: release
    permissions:
      contents: write
      packages: write
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
      IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: ${{ runner.temp }}/release
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
          registry-url: https://registry.npmjs.org
      - uses: azure/setup-helm@v5
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Image
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx build --push --platform linux/amd64,linux/arm64 --sbom=true --provenance=true \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --file deploy/Dockerfile --tag "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}" .
      - name: Chart
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm push "$RUNNER_TEMP"/release/chart/*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      # After the others, because npm never accepts a version twice.
      - name: Packages
        run: |
          for package in "$RUNNER_TEMP"/release/*.tgz; do
            npm publish "$package" --provenance --access public --tag "$NPM_TAG"
          done
        env:
          NPM_TAG: ${{ env.IS_PRERELEASE == 'true' && 'next' || 'latest' }}
      - name: Release notes
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$IS_PRERELEASE" \
            --notes-file "$RUNNER_TEMP/release/notes.md"
