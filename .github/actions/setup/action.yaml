name: Set up
description: Prepares a privileged Debian container for Remora's tests, which install the rest.
runs:
  using: composite
  steps:
    - name: Trust the checkout
      shell: bash
      run: git config --global --add safe.directory "$PWD"
    # The nodes of the test cluster cannot keep their images on the container's overlay file system.
    - name: Keep the test cluster on the runner's disk
      shell: bash
      run: |
        echo "REMORA_CLUSTER_CACHE=$RUNNER_TEMP/remora-cluster" >>"$GITHUB_ENV"
        apt-get update
        apt-get install -y --no-install-recommends bzip2 zstd
    - name: Cache the binaries of Kubernetes and other projects
      uses: actions/cache@v4
      with:
        path: ${{ runner.temp }}/remora-cluster/bin-*
        key: binaries-${{ github.job }}-${{ hashFiles('e2e/**/go.sum') }}
        restore-keys: binaries-
