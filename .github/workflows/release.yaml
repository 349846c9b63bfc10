name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yaml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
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
      - name: Check that the tag is the version
        run: test "v$(cargo pkgid tim-cli | cut -d@ -f2)" = "$GITHUB_REF_NAME"
      - name: Build the artifacts
        run: TIM_RELEASE_REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" e2e/release/build "$RUNNER_TEMP/artifacts"
      - name: Run all Kubernetes scenarios on the artifacts
        run: >-
          sudo env CI=true "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo"
          TIM_TEST_CHROMIUM=/usr/bin/google-chrome "TIM_TEST_ARTIFACTS=$RUNNER_TEMP/artifacts" .ci/run --full install kubernetes
      - uses: actions/upload-artifact@v4
        with:
          name: artifacts
          path: ${{ runner.temp }}/artifacts
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: artifacts
          path: artifacts
      # Skopeo and Helm both read Docker's credentials.
      - name: Log in to the registry
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Push the images and the chart
        run: e2e/release/publish artifacts
      - name: Create the release
        run: |
          awk -v heading="## ${GITHUB_REF_NAME#v}" '/^## / { inside = index($0, heading) == 1; next } inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md artifacts/*
