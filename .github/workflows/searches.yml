# The searches that are too long for every change. See docs/reference/test-suites.md.
name: Long searches

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: nightly
            run: npm run -s suite -- nightly
          - name: mutants
            run: npm run -s suite -- mutants
          - name: soak-1
            run: npm run -s suite -- soak --shard 1/2
          - name: soak-2
            run: npm run -s suite -- soak --shard 2/2
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
          cache: npm
      - run: npm ci && npm run -s compile
      - name: Search
        run: ${{ matrix.run }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: test-results-${{ matrix.name }}
          path: test-results
          if-no-files-found: ignore
