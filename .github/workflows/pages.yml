# Publishes the lab. In the repository's settings, the source of Pages must be "GitHub Actions", and the
# environment "github-pages" must allow the tags "v*".
# This workflow has not run yet.
name: Pages

on:
  push:
    tags: ["v*", "!v*-*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: pages

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
          cache: npm
      - run: npm ci && npm run -s compile
      - run: mkdir site && node dist/tools/cli/highwater.cjs lab --out site/index.html
      - uses: actions/upload-pages-artifact@v5
        with:
          path: site

  deploy:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
