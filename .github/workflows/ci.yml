# Runs .ci/run for each change, and .ci/full every night and when the release workflow calls this one.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_call:
    inputs:
      full:
        description: Run .ci/full instead of .ci/run
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: golang:1.26-bookworm # the scripts install Debian's packages
      options: --privileged --init # tests create namespaces, mount file systems and leave orphans to be reaped
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # tests build the last release
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2 # for the programs that Debian lacks
        with:
          init-shell: none
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/${{ (inputs.full || github.event_name == 'schedule') && 'full' || 'run' }}
