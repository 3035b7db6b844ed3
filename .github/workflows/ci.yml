name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # For the check of commit messages.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
          cache: npm
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
          cache: maven
      - uses: actions/setup-go@v7
        with:
          go-version-file: docs/examples/kafka/go/go.mod
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: .ci/run
        env:
          CHROME_PATH: /usr/bin/google-chrome
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: test-results
          path: test-results
          if-no-files-found: ignore

  # This job has not run yet. Once it has passed, remove continue-on-error.
  macos:
    runs-on: macos-latest
    timeout-minutes: 15
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
          cache: npm
      - run: npm ci && npm test

  pack:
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
      - run: npm ci && npm run pack:client && npm run pack:testing
      - uses: actions/upload-artifact@v7
        with:
          name: small-packages
          path: "*.tgz"

  # Runs the examples of docs/client/test.md from the tarballs, as a user would.
  # These jobs have not run yet. Once they have passed, remove continue-on-error.
  testing-package:
    needs: pack
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    continue-on-error: true
    defaults:
      run:
        shell: bash
        working-directory: docs/examples/testing
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version-file: .node-version
      - uses: actions/download-artifact@v8
        with:
          name: small-packages
          path: docs/examples/testing
      - run: npm install --ignore-scripts ./*.tgz
      - run: npm test
      - run: npx highwater-testing --nodes 1 -- npm --version
