# Pushing a version's tag runs all tests, and builds the archive, the Debian package and the image for amd64 and arm64.
# It attaches the packages to the tag's release, and pushes the image to the repository's container registry. A manual
# or weekly run publishes nothing, and keeps the files as artifacts of the run.
name: Release

on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: unit, command: Tests/run --long unit cost}
          - {name: simulation, command: Tests/run --long simulation}
          - {name: clients, command: Tests/run --long clients}
          - {name: applications, command: Tests/run --long conformance applications}
          - {name: chaos, command: Tests/run --long chaos}
          - name: upgrade
            command: |
              binary=$(Tests/build-release | tail -n 1)
              test -x "$binary"
              WARREN_BELOW_FLOOR_BINARY=$(Tests/build-release 14ccc383 | tail -n 1)
              export WARREN_BELOW_FLOOR_BINARY
              WARREN_OLD_BINARY=$binary Tests/run --long \
                Tests/Chaos/Upgrades/test_upgrade.py Tests/Clients/Deployment/test_pods.py
          # Only a debug build checks the assertions of Warren and of SwiftNIO.
          - name: debug
            command: |
              Cluster/build --debug --tests
              swift test --build-system native
              Tests/run --debug conformance Tests/Chaos/Replication/test_chaos.py
    uses: ./.github/workflows/test.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}

  first-run:
    if: github.ref_type != 'tag'
    strategy:
      fail-fast: false
      matrix:
        swift: ["6.2", latest]
    uses: ./.github/workflows/test.yml
    with:
      name: swift-${{ matrix.swift }}
      image: swift:${{ matrix.swift }}
      command: Cluster/demo && Tests/run core

  package:
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      # The packages run wherever glibc is at least as new as in this image.
      image: swift:6.3.1-bookworm
      # Tests/packaged runs a minimal Debian in namespaces of its own.
      options: --privileged --init
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # Cluster/package derives the version from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Build the packages
        run: |
          archive=$(Cluster/package)
          mkdir packages
          cp "$archive" .build/package/*.deb packages/
      - run: Tests/packaged
      - name: Check that the tag names the packaged version
        if: github.ref_type == 'tag'
        run: test -f "packages/warren-${GITHUB_REF_NAME#v}-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages-${{ matrix.architecture }}
          path: packages

  image:
    needs: package
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: packages-${{ matrix.architecture }}
      - name: Build the image from the tested archive
        run: |
          tar -xzf warren-*.tar.gz
          docker build --tag "warren:$ARCHITECTURE" --build-arg FILES=ready --file Cluster/packaging/Dockerfile \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker save --output "image-$ARCHITECTURE.tar" "warren:$ARCHITECTURE"
      - name: Check that a container becomes ready
        run: |
          docker run --detach --name warren "warren:$ARCHITECTURE"
          trap 'docker logs warren' EXIT
          timeout 60 sh -c 'until docker exec warren warren check ready; do sleep 1; done'
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: image-${{ matrix.architecture }}
          path: image-*.tar

  publish:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [test, package, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          pattern: "{packages,image}-*"
          merge-multiple: true
      - name: Push the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,} version=${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture.tar"
            docker tag "warren:$architecture" "$image:$version-$architecture"
            docker push "$image:$version-$architecture"
          done
          docker buildx imagetools create --tag "$image:$version" --tag "$image:latest" "$image:$version"-{amd64,arm64}
      - name: Attach the packages to the release
        run: |
          sha256sum -- *.tar.gz *.deb >SHA256SUMS
          gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1 ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes
          gh release upload "$GITHUB_REF_NAME" --clobber -- *.tar.gz *.deb SHA256SUMS
