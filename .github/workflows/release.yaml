# Publishes a tagged version. The repository needs the variables IMAGE_REPOSITORY (an image name with its
# registry's host, and without a tag) and REGISTRY_USER, and the secret REGISTRY_PASSWORD. CHART_REPOSITORY,
# on the same host, is optional; see hack/scripts/publish.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write # for the release page

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      VERSION: ${{ github.ref_name }}
      REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
      CHARTS: ${{ vars.CHART_REPOSITORY }}
      DOWNLOADS: ${{ github.server_url }}/${{ github.repository }}/releases/download
    steps:
      - uses: actions/checkout@v5
      # The image takes its file system tools from Debian 12. With an explicit database, a
      # vulnerability check that cannot run is a failure.
      - name: Check for vulnerabilities, and build
        run: >-
          docker run --rm --volume "$PWD:/src" --workdir /src --env VERSION --env REPOSITORY --env DOWNLOADS
          golang:1.27-bookworm bash -ec
          'git config --global --add safe.directory /src; make vulns VULNDB=https://vuln.go.dev; make release'
      - name: Push the image and the chart
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          [[ ${REPOSITORY%%/*} == *[.:]* ]] || { echo "IMAGE_REPOSITORY must begin with a registry's host" >&2; exit 1; }
          skopeo login --username "$REGISTRY_USER" --password-stdin "${REPOSITORY%%/*}" <<<"$REGISTRY_PASSWORD"
          helm registry login --username "$REGISTRY_USER" --password-stdin "${REPOSITORY%%/*}" <<<"$REGISTRY_PASSWORD"
          hack/scripts/publish bin/release "$REPOSITORY" "$CHARTS"
      - name: Create the release page
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          prerelease=false
          if [[ $VERSION == *-* ]]; then prerelease=true; fi
          gh release create "$VERSION" bin/release/* --verify-tag --prerelease=$prerelease --title "Remora $VERSION" \
            --notes "Read CHANGELOG.md of this version before you upgrade."
