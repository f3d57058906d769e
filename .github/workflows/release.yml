# Makes a draft release of a tag; see "Make a release" in CONTRIBUTING.md. This file has been checked with actionlint, but has never run.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: debian:12
      # The tests mount file systems, create namespaces and boot systems.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v6
        with:
          # The tests build the programs of earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Test and build
        # Without CI, a test that this machine cannot run is reported and does not fail. The kubelet needs version 1 of the control groups.
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          env -u CI scripts/release.sh "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist/

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes-file NOTES.md SHA256SUMS ashlar*
        env:
          GH_TOKEN: ${{ github.token }}
