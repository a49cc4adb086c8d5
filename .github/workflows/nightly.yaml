name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The Makefile lists the parts of `make test-nightly`. Each one runs in its own job.
  parts:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "parts=$(make nightly-parts | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"

  test:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev
    env:
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the released commits
      - uses: ./.github/actions/setup
      # Tests install Helm and Vault with micromamba.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: matrix.part == 'stores'
        run: |
          apt-get install -y --no-install-recommends radosgw ceph-mon ceph-osd
          micromamba create -y -p "$RUNNER_TEMP/stores" -c conda-forge minio-server seaweedfs garage rclone
          echo "$RUNNER_TEMP/stores/bin" >>"$GITHUB_PATH"
      - run: make "$PART"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ matrix.part }}
          path: |
            bin/*.json
            ${{ runner.temp }}/remora-cluster/state/log
