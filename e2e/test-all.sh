#!/usr/bin/env bash
# Sets up and runs the tests, then prints step times and one line of counts.
#   e2e/test-all.sh              lints and tests, with real databases, a real browser and a real Kubernetes
#   e2e/test-all.sh --full       also the whole matrix, MySQL, a rolling upgrade, API docs, long simulations, fuzzing and release builds
#   e2e/test-all.sh TIER...      only these: install style tests kubernetes mysql upgrade docs simulation fuzz release
#
# A tier that cannot run fails. Outside CI, TIM_TEST_SKIP="kubernetes" skips one.
# Builds are kept in $CARGO_TARGET_DIR (default ~/.cache/timcluster/target).
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

readonly OWN_BUILDS=$HOME/.cache/timcluster/target
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$OWN_BUILDS}
export CARGO_TERM_COLOR=never
# CI builds each checkout once, so incremental compilation would only add its overhead.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0
readonly BINARIES=$CARGO_TARGET_DIR/debug
readonly SIMULATION_SEEDS=${TIM_TEST_SEEDS:-300} FUZZ_SECONDS=${TIM_TEST_FUZZ_SECONDS:-300}
readonly WORKSPACE=(--locked --workspace --features tim-e2e/kubernetes)
readonly DISK_GB_MIN=12 BUILDS_GB_MAX=45
PATH=${TIM_TEST_BIN:-$HOME/.cache/timcluster/bin}:$PATH
logs=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$logs"' EXIT
passed=0 failed=0 skipped=() timings=()

# Counts what a step's output reports in the form of cargo's test runner; a step without such lines counts as one test.
count() {
    local log=$1 status=$2 sums
    sums=$(awk '/^test result:|^ +Summary \[/ { for (i = 1; i < NF; i++) { if ($(i+1) ~ /^passed/) p += $i; if ($(i+1) ~ /^failed/) f += $i } seen = 1 }
        END { if (seen) print p + 0, f + 0 }' "$log")
    if [ -n "$sums" ]; then
        passed=$((passed + ${sums% *})) failed=$((failed + ${sums#* }))
        [ "$status" = 0 ] || [ "${sums#* }" != 0 ] || failed=$((failed + 1))
    elif [ "$status" = 0 ]; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
}

# step NAME COMMAND...: runs it, shows its output, counts its tests, remembers its seconds.
step() {
    local name=$1 log started=$SECONDS status
    shift
    log=$logs/$(tr -c 'a-z0-9\n' - <<<"$name")
    printf '\n=== %s\n' "$name"
    "$@" 2>&1 | tee "$log"
    status=${PIPESTATUS[0]}
    count "$log" "$status"
    timings+=("$(printf '%5d s  %s%s' $((SECONDS - started)) "$name" "$([ "$status" = 0 ] || echo '  FAILED')")")
    return "$status"
}

# Whether a tier is among those that run.
runs() { [[ " ${tiers[*]} " == *" $1 "* ]] && { [ -n "${CI:-}" ] || [[ " ${TIM_TEST_SKIP:-} " != *" $1 "* ]]; }; }

gigabytes_free() { df --output=avail -BG "$HOME" | tail -1 | tr -dc 0-9; }

gigabytes_built() { du -sBG "$CARGO_TARGET_DIR" | cut -f1 | tr -dc 0-9; }

# Cargo never deletes what it has built for earlier versions; and where the disk is full databases fail in ways that look like bugs.
make_room() {
    mkdir -p "$CARGO_TARGET_DIR"
    if [ "$CARGO_TARGET_DIR" = "$OWN_BUILDS" ]; then
        if [ "$(gigabytes_free)" -lt "$DISK_GB_MIN" ] || [ "$(gigabytes_built)" -gt "$BUILDS_GB_MAX" ]; then
            echo "deleting what earlier runs have built"
            rm -rf "${OWN_BUILDS:?}"/*
        fi
    fi
    echo "$(gigabytes_free) GB free, $(gigabytes_built) GB built by earlier runs"
    [ "$(gigabytes_free)" -ge "$DISK_GB_MIN" ] || {
        echo "not enough disk space in $HOME: free at least $DISK_GB_MIN GB" >&2
        return 1
    }
}

build() {
    e2e/build-programs &&
        cargo nextest list "${WORKSPACE[@]}" --list-type binaries-only --message-format json >"$logs/.binaries" &&
        cargo metadata --locked --format-version 1 >"$logs/.metadata"
}

# The ignored tests are those that need an installed program, such as a browser.
nextest() {
    cargo-nextest nextest run --binaries-metadata "$logs/.binaries" --cargo-metadata "$logs/.metadata" \
        --run-ignored all "$@"
}

# shared_servers DIRECTORY NAME ARGUMENT...: runs a test binary whose tests share servers, in one process.
shared_servers() {
    local skip=(--skip ::full_)
    [ -z "${TIM_TEST_FULL:-}" ] || skip=()
    timeout 5400 env --chdir="$1" "$BINARIES/tests/$2" --quiet "${skip[@]}" "${@:3}"
}

install_tier() {
    step "check disk space" make_room && step "install prerequisites" e2e/install-prerequisites || return
    [ -z "${TIM_TEST_FULL:-}" ] || step "install push verifiers" e2e/push/install
}

tests_tier() {
    local profile=full
    [ -n "${TIM_TEST_FULL:-}" ] || { profile=default && export PROPTEST_CASES=64; }
    export TIM_TEST_PROGRAMS=$BINARIES TIM_TEST_PYTHON=/usr/bin/python3
    step "unit, simulation, process and browser tests" nextest --profile "$profile"
    step "store on SQLite, PostgreSQL and MariaDB" shared_servers node/store suite --test-threads=4
    step "protocol conformance" shared_servers node conformance
    step "TypeScript SDK" npm test --silent --prefix node/sdk
}

kubernetes_tier() {
    step "set up the test cluster" e2e/cluster/cluster build && TIM_TEST_BUILT=1 step "kubernetes" e2e/kubernetes/run
}

readonly CLIPPY=(cargo clippy --quiet "${WORKSPACE[@]}" --all-targets -- -D warnings)
style_tier() {
    step "format" cargo fmt --all --check
    step "shellcheck" shellcheck e2e/{test-all.sh,build-*,failures,install-*,release/*,kubernetes/run,push/install} e2e/cluster/provisioner node/{fuzz/run,chat/generate-sdk,e2ee/wasm/generate}
    step "biome" e2e/browser/node_modules/.bin/biome ci --error-on-warnings --colors=off
    step "TypeScript types" e2e/browser/node_modules/.bin/tsc --project e2e/browser
    step "console types" e2e/browser/node_modules/.bin/tsc --project node/admin/console
    step "chat page types" e2e/browser/node_modules/.bin/tsc --project node/chat
    step "chat page's copy of the SDK" node/chat/generate-sdk --check
    step "WebAssembly module" node/e2ee/wasm/generate --check
    step "SDK types" e2e/browser/node_modules/.bin/tsc --project node/sdk --noEmit
    step "ruff" ruff check --no-cache --target-version py310 e2e/benchmark.py e2e/benchmarks e2e/fixtures e2e/interop e2e/push
    step "Python types" mypy --strict --cache-dir /dev/null --python-version 3.10 e2e/benchmark.py
    step "bans, licences, sources" cargo-deny --log-level error check bans licenses sources
    step "clippy" "${CLIPPY[@]}"
}

mysql_tier() {
    step "install MySQL" e2e/install-tools mysqld-8.4 mysql-8.4 &&
        TIM_TEST_MYSQL=1 step "store on MySQL 8.4" shared_servers node/store suite --test-threads=4 mariadb
}

# TIM_TEST_RELEASED_NODE may name a prebuilt binary of the last release.
upgrade_tier() {
    [ -n "${TIM_TEST_RELEASED_NODE:-}" ] || step "build the released node" e2e/build-released-node || return
    TIM_TEST_RELEASED_NODE=${TIM_TEST_RELEASED_NODE:-$(e2e/build-released-node)} \
        step "rolling upgrade" nextest --profile upgrade
}

docs_tier() {
    step "documentation tests" cargo test --quiet "${WORKSPACE[@]}" --doc
    RUSTDOCFLAGS="-D warnings" step "API documentation" cargo doc --locked --workspace --no-deps --quiet
}

simulation_tier() { step "simulation, $SIMULATION_SEEDS seeds" cargo sim --seeds "$SIMULATION_SEEDS" --from 1; }

fuzz_tier() { step "fuzz every decoder, $FUZZ_SECONDS s in all" node/fuzz/run "$FUZZ_SECONDS"; }

release_tier() {
    step "release archive" e2e/release/check archive
    step "cargo install --git" e2e/release/check git
}

readonly DEFAULT_TIERS=(install tests kubernetes style)
readonly ALL_TIERS=("${DEFAULT_TIERS[@]}" mysql upgrade docs simulation fuzz release)
tiers=() implied=("${DEFAULT_TIERS[@]}")
for argument; do
    case $argument in
        --full) export TIM_TEST_FULL=1 && implied=("${ALL_TIERS[@]}") ;;
        -h | --help) sed -n '2,8s/^# \?//p' e2e/test-all.sh && exit ;;
        unit | examples | browser) tiers+=(tests) ;;
        licences) tiers+=(style) ;;
        *)
            [[ " ${ALL_TIERS[*]} " == *" $argument "* ]] || { echo "unknown tier \"$argument\"; choose from: ${ALL_TIERS[*]}" >&2; exit 2; }
            tiers+=("$argument")
            ;;
    esac
done
[ ${#tiers[@]} -gt 0 ] || tiers=("${implied[@]}")
for tier in "${tiers[@]}"; do runs "$tier" || skipped+=("$tier"); done

run_tiers() {
    local tier
    if runs install; then install_tier || return; fi
    if runs tests || runs kubernetes || runs mysql || runs upgrade; then
        step "build" build || return
        # Tests mostly wait, so these two use the idle CPU time. Their own steps wait for them and report the result.
        if runs kubernetes; then nice -n 19 e2e/cluster/cluster build >/dev/null 2>&1 & fi
        if runs style; then nice -n 19 "${CLIPPY[@]}" >/dev/null 2>&1 & fi
    fi
    for tier in "${ALL_TIERS[@]:1}"; do
        if runs "$tier"; then "${tier}_tier"; fi
    done
}
run_tiers

printf '\nseconds by step\n'
printf '%s\n' "${timings[@]}"
printf '%5d s  total\n' "$SECONDS"
[ "$failed" = 0 ] || printf '\nfailures\n%s\n' "$(e2e/failures "$logs"/*)"
[ ${#skipped[@]} = 0 ] || printf 'SKIPPED by TIM_TEST_SKIP: %s\n' "${skipped[*]}"
printf '\n%d passed, %d failed, %d skipped\n' "$passed" "$failed" "${#skipped[@]}"
[ "$failed" = 0 ]
