name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [lint, server, clients, upgrade, san]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:20-bookworm # Debian 12, as root
      # Tests create namespaces and mounts, leave orphans to be reaped, and keep nodes in /dev/shm.
      options: --privileged --init --tmpfs /dev/shm:exec,size=10g
      volumes:
        - /tmp # a real file system for the tests of the disk, instead of overlayfs
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update
      - run: .ci/run ${{ matrix.part }}
