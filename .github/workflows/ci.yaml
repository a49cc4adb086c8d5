name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need Debian 12, root, FUSE and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests build the released commits
      - uses: ./.github/actions/setup
      - run: .ci/run
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results
          path: |
            bin/*.json
            bin/*-times.txt
