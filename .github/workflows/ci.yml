name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *" # the parts of make test-long
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    outputs:
      commands: ${{ steps.list.outputs.commands }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          case $GITHUB_EVENT_NAME in
          push | pull_request) printf '.ci/run %s\n' lint server clients upgrade ;;
          *) make -s test-long-parts | xargs printf 'make test-long ONLY=%s\n' ;;
          esac | jq -Rnr '"commands=\([inputs])"' >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.command }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.plan.outputs.commands) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:26-bookworm # Debian 12, as root
      env:
        CC: clang-22 # Debian has no GCC 16; make installs this one
      # Tests create namespaces and mounts, leave orphans to be reaped, and keep nodes in /dev/shm.
      options: --privileged --init --tmpfs /dev/shm:exec,size=10g
      volumes:
        - /tmp # a real file system for the tests of the disk, instead of overlayfs
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: clients/go/go.mod
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: |
          micromamba create --yes --prefix /opt/python --channel conda-forge \
            "python=$(cat .python-version)"
          ln -s /opt/python/bin/python3* /usr/local/bin
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update
      - run: ${{ matrix.command }}
