name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  # A rehearsal, which runs every job but `publish`.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yaml

  pins:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the pinned dependencies of every platform
        run: e2e/release/check-pins

  # The long builds need this job, so it also has the checks that should fail early.
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag is the version, and has release notes
        if: github.event_name == 'push'
        run: e2e/release/notes "$GITHUB_REF_NAME"
      - name: Build the manual for all archives
        run: e2e/site/build "$RUNNER_TEMP/site"
      - uses: actions/upload-artifact@v4
        with:
          name: site
          path: ${{ runner.temp }}/site
          # Pages may link to any file of the repository.
          include-hidden-files: true
          if-no-files-found: error

  build:
    needs: site
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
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
      - uses: actions/download-artifact@v4
        with:
          name: site
          path: ${{ runner.temp }}/site
      - name: Use that site as the manual
        run: echo "TIM_RELEASE_SITE=$RUNNER_TEMP/site" >>"$GITHUB_ENV"
      - name: Install Podman and Skopeo
        run: sudo apt-get update && sudo apt-get install --yes podman skopeo
      - name: Build the programs for an old glibc, and check their symbol versions
        run: |
          e2e/release/compile "$RUNNER_TEMP/programs"
          rm -rf target/portable
          echo "TIM_RELEASE_PROGRAMS=$RUNNER_TEMP/programs" >>"$GITHUB_ENV"
      - name: Build the artifacts
        run: TIM_RELEASE_REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" e2e/release/build "$RUNNER_TEMP/artifacts"
      - name: Chat from the archive, and start the images
        run: |
          e2e/release/check archive
          for image in "$RUNNER_TEMP"/artifacts/*.oci.tar; do podman run --rm "oci-archive:$image" --version; done
      # The test cluster has run only on x86-64.
      - name: Run all Kubernetes scenarios on the artifacts
        if: matrix.architecture == 'amd64'
        run: >-
          sudo env CI=true "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo"
          TIM_TEST_CHROMIUM=/usr/bin/google-chrome "TIM_TEST_ARTIFACTS=$RUNNER_TEMP/artifacts" .ci/run --full install kubernetes
      - uses: actions/upload-artifact@v4
        with:
          name: build-${{ matrix.architecture }}
          path: ${{ runner.temp }}/artifacts
          if-no-files-found: error

  macos:
    needs: site
    runs-on: macos-15
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the toolchain in rust-toolchain.toml
        run: rustup toolchain install
      - uses: actions/download-artifact@v4
        with:
          name: site
          path: ${{ runner.temp }}/site
      - name: Use that site as the manual
        run: echo "TIM_RELEASE_SITE=$RUNNER_TEMP/site" >>"$GITHUB_ENV"
      - name: Build the archive
        run: e2e/release/archive "$RUNNER_TEMP/archive"
      - name: Install it, and chat
        run: TIM_RELEASE_PROGRAMS="$PWD/target/dist" e2e/release/check archive
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: ${{ runner.temp }}/archive/*.tar.gz
          if-no-files-found: error

  bindings:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the toolchain in rust-toolchain.toml
        run: rustup toolchain install
      - name: Build the packages for an old glibc, and check their symbol versions
        if: runner.os == 'Linux'
        run: e2e/release/compile "$RUNNER_TEMP/packages" bindings
      - name: Build the packages
        if: runner.os == 'macOS'
        run: node/clients/bindings/build "$RUNNER_TEMP/packages" python jvm-library swift
      - name: Install the wheel, and open a store
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          "$RUNNER_TEMP/python/bin/pip" install --no-index "$RUNNER_TEMP"/packages/*.whl
          "$RUNNER_TEMP/python/bin/python" e2e/bindings/offline.py
      - uses: actions/upload-artifact@v4
        with:
          name: bindings-${{ matrix.runner }}
          path: ${{ runner.temp }}/packages
          if-no-files-found: error

  kotlin:
    needs: bindings
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: bindings-*
          path: packages
          merge-multiple: true
      - name: Install the toolchain in rust-toolchain.toml
        run: rustup toolchain install
      - name: Add the AAR, and one JAR with the libraries of all platforms
        run: |
          TIM_RELEASE_LIBRARIES=packages/jvm node/clients/bindings/build packages jvm android
          test "$(jar --list --file packages/*.jar | grep -c /libtimcluster)" = 3
          rm -r packages/jvm
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages
          if-no-files-found: error

  collect:
    needs: [build, macos, kotlin]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: build-*
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: packages
      - uses: actions/download-artifact@v4
        with:
          name: macos
          path: packages
      - name: Combine the architectures, and add the bindings, the macOS archive and the install script
        run: e2e/release/collect artifacts "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download" packages build-amd64 build-arm64
      - name: Install from the result, and chat
        run: e2e/release/check release artifacts
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: artifacts
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [test, pins, collect]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      # Sigstore certifies this workflow's identity, so there is no signing key to keep.
      id-token: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: artifacts
      - name: Install Cosign
        run: |
          e2e/install-tools cosign
          echo "$HOME/.cache/timcluster/bin" >>"$GITHUB_PATH"
      # Skopeo, Helm and Cosign all read Docker's credentials.
      - name: Log in to the registry
        env:
          GH_TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Push the images and the chart
        run: e2e/release/publish artifacts >references
      - name: Sign them and the checksums
        run: |
          xargs cosign sign --yes --recursive <references
          cosign sign-blob --yes --bundle artifacts/SHA256SUMS.sigstore.json artifacts/SHA256SUMS
      - name: Pull and verify them anonymously
        run: |
          docker logout ghcr.io
          xargs e2e/release/check-public <references
          signer=(--certificate-identity "$GITHUB_SERVER_URL/$GITHUB_WORKFLOW_REF" --certificate-oidc-issuer https://token.actions.githubusercontent.com)
          xargs cosign verify "${signer[@]}" <references
          cosign verify-blob "${signer[@]}" --bundle artifacts/SHA256SUMS.sigstore.json artifacts/SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          e2e/release/notes "$GITHUB_REF_NAME" >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md artifacts/*
