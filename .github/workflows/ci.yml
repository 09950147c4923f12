# Runs .ci/run, which defines all checks. The release workflow calls this one too.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.26-bookworm # .ci/run installs Debian's packages
      options: --privileged --init # tests create namespaces, mount file systems and leave orphans to be reaped
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2 # for the programs that Debian lacks
        with:
          init-shell: none
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run
