name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # As root on Debian, .ci/run installs the programs that the slow tests need.
    container:
      image: python:3.11-bookworm
      options: --init  # Collects the exited children of killed test processes.
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # tests/releases takes the earlier releases from the history.
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
