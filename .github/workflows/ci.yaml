name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # The README's commands, without root or GNU tools. The scenarios on virtual time are compiled only on Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the toolchain in rust-toolchain.toml
        run: rustup toolchain install
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: macos-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', 'Cargo.lock') }}
      - name: Build the site
        run: e2e/site/build
      - name: Start, scale and stop a cluster
        run: |
          cargo tim up --detach
          cargo tim scale chat --replicas 4 --wait
          cargo tim status
          cargo tim down
          if pgrep -l tim-node; then exit 1; fi
      - name: Run the tests
        run: cargo test --locked --no-fail-fast

  # Together, the jobs run the default tiers of e2e/test-all.sh.
  linux:
    strategy:
      fail-fast: false
      matrix:
        tiers: [default processes, style servers bindings, kubernetes]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - name: Free disk space for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      - name: Install the toolchain in rust-toolchain.toml
        run: rustup toolchain install
      # Cargo never deletes outdated builds, so other dependencies start an empty cache.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cache/timcluster
          key: linux-${{ matrix.tiers }}-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', '**/Cargo.lock', 'e2e/install-tools') }}
      # The Kubernetes test cluster needs root. Ubuntu packages Chromium only as a snap, so the browser tests use the runner's Chrome.
      - name: Run the tests
        run: >-
          sudo env CI=true "PATH=$PATH" "HOME=$HOME"
          TIM_TEST_CHROMIUM=/usr/bin/google-chrome .ci/run install ${{ matrix.tiers }}
      - name: Let the runner save the cache
        run: sudo chown -R "$USER" ~/.cargo/registry ~/.cache/timcluster
