# Runs the default tests for pushes and pull requests. The release workflow calls it with other commands.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      name: {type: string, required: true}
      command: {type: string, required: true}
      image: {type: string}

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: ${{ inputs.image || 'swift:6.3.1-bookworm' }}
      # The fault tests make network namespaces and mount file systems. Killed nodes need an init that reaps them.
      options: --privileged --init
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          # The tests of upgrades take older releases from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: Cluster/building/resolve
      # The image has no micromamba for Tests/install-helm, and skipped tests fail the run.
      - uses: azure/setup-helm@b9e51907a09c216f16ebe8536097933489208112 # v4.3.0
        with:
          version: v4.2.0
      - name: Run the tests
        # A job that reached its own limit would be cancelled, and upload no logs.
        timeout-minutes: 240
        env:
          COMMAND: ${{ inputs.command || '.ci/run' }}
          CHANGED_SINCE: ${{ github.event.pull_request.base.sha || github.event.before }}
        run: PIP_CONSTRAINT=$PWD/Tests/Clients/constraints.txt bash -eo pipefail -c "$COMMAND"
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: test-logs-${{ inputs.name || 'default' }}
          path: .build/test-logs
          include-hidden-files: true
