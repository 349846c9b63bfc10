#!/usr/bin/env bash
# Sets up and runs the tests, then prints the slowest tests, the time of each step and tier, and one line of counts.
#   e2e/test-all.sh              `cargo test`, the lints, and the tests with processes, database servers, a browser, Python and Kubernetes
#   e2e/test-all.sh --full       also the tests named full_*, MySQL, earlier releases, Kotlin, API docs, long simulations, fuzzing and release builds
#   e2e/test-all.sh TIER...      only these: install default style processes servers bindings kubernetes images mysql upgrade docs simulation fuzz release
#                                (`tests` stands for default, processes and servers)
# A tier that cannot run fails. Outside CI, TIM_TEST_SKIP="kubernetes" skips one.
# Builds are kept in $CARGO_TARGET_DIR (default ~/.cache/timcluster/target).
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

readonly CACHE=$HOME/.cache/timcluster
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$CACHE/target}
export CARGO_TERM_COLOR=never
# Speeds up unoptimised code. An empty value turns it off.
export RUSTC_WRAPPER=${RUSTC_WRAPPER-$PWD/.cargo/rustc}
# Incremental compilation slows a first build and doubles its size on disk.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0
readonly BINARIES=$CARGO_TARGET_DIR/debug
readonly SIMULATION_SEEDS=${TIM_TEST_SEEDS:-300} FUZZ_SECONDS=${TIM_TEST_FUZZ_SECONDS:-300}
readonly DISK_GB_MIN=12 BUILDS_GB_MAX=45 TMPFS_GB_MIN=8
PATH=${TIM_TEST_BIN:-$CACHE/bin}:$PATH
logs=$(mktemp -d) memory=
trap 'rm -rf "$logs" ${memory:+"$memory"}' EXIT
export TIM_TEST_TELEMETRY=$logs/.telemetry
passed=0 failed=0 failed_logs=() skipped=() step_times=() tier_times=()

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

# The CPU seconds of the whole machine: servers and the test cluster detach, so `times` would miss them.
cpu_seconds() { awk -v hertz="$(getconf CLK_TCK)" '/^cpu / { printf "%d", ($2 + $3 + $4 + $7 + $8) / hertz }' /proc/stat; }

# timed LIST NAME COMMAND...: runs it and appends a row with its elapsed and CPU seconds to the array LIST.
timed() {
    local -n rows=$1
    local name=$2 started=$SECONDS cpu status
    cpu=$(cpu_seconds)
    "${@:3}"
    status=$?
    rows+=("$(printf '%7d %7d  %s' $((SECONDS - started)) $(($(cpu_seconds) - cpu)) "$name")")
    return "$status"
}

# Writes a command's output to LOG, and shows all but the lines of passed tests.
logged() {
    "${@:2}" 2>&1 | tee "$1" | grep --line-buffered --text -vE '^ +PASS \[|^test .* \.\.\. (ok( <.*)?|ignored.*)$'
    return "${PIPESTATUS[0]}"
}

# step NAME COMMAND...: runs it, shows its output, counts its tests and records its time.
step() {
    local log status
    log=$logs/$(tr -c 'a-z0-9\n' - <<<"$1")
    printf '\n=== %s\n' "$1"
    timed step_times "$1" logged "$log" "${@:2}"
    status=$?
    count "$log" "$status"
    [ "$status" = 0 ] || { step_times[-1]+="  FAILED" failed_logs+=("$log"); }
    return "$status"
}

# Says why each step has failed. If no test of a step has failed, the end of its output has the reason.
failures() {
    local log reasons
    for log in "${failed_logs[@]}"; do
        reasons=$(e2e/failures "$log")
        printf '%s\n' "${reasons:-$(tail -n 6 "$log" | cut -c1-400)}"
    done
}

slowest_tests() {
    sed -nE -e 's/^ +(PASS|FAIL|TIMEOUT) \[ *([0-9.]+)s\] +(\([^)]*\) +)?(.*)/\2 \4/p' \
        -e 's/^test (.*) \.\.\. (ok|FAILED) <([0-9.]+)s>$/\3 \1/p' "$logs"/* |
        sort -u | sort -rn | awk 'NR <= 30 { seconds = $1; $1 = ""; printf "%7.1f %s\n", seconds, $0 }'
}

# Whether a tier is among those that run.
runs() { [[ " ${tiers[*]} " == *" $1 "* ]] && { [ -n "${CI:-}" ] || [[ " ${TIM_TEST_SKIP:-} " != *" $1 "* ]]; }; }

gigabytes_free() { df --output=avail -BG "${1:-$HOME}" | tail -1 | tr -dc 0-9; }

gigabytes_built() { du -sBG "$CARGO_TARGET_DIR" | cut -f1 | tr -dc 0-9; }

# Cargo never deletes what it has built for earlier versions; and where the disk is full databases fail in ways that look like bugs.
make_room() {
    mkdir -p "$CARGO_TARGET_DIR"
    if [[ $CARGO_TARGET_DIR == "$CACHE/target" || $CARGO_TARGET_DIR == "$CACHE/ci/target" ]]; then
        if [ "$(gigabytes_free)" -lt "$DISK_GB_MIN" ] || [ "$(gigabytes_built)" -gt "$BUILDS_GB_MAX" ]; then
            echo "deleting what earlier runs have built"
            rm -rf "${CARGO_TARGET_DIR:?}"/*
        fi
    fi
    echo "$(gigabytes_free) GB free, $(gigabytes_built) GB built by earlier runs"
    [ "$(gigabytes_free)" -ge "$DISK_GB_MIN" ] || {
        echo "not enough disk space in $HOME: free at least $DISK_GB_MIN GB" >&2
        return 1
    }
}

# Prints a new directory in memory for test databases. Fails without a tmpfs that is large enough and allows programs.
memory_directory() {
    local options available_kb directory
    options=$(findmnt --noheadings --types tmpfs --output OPTIONS /dev/shm) && [[ $options != *noexec* ]] || return
    available_kb=$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)
    [ "$(gigabytes_free /dev/shm)" -ge "$TMPFS_GB_MIN" ] && [ $((available_kb >> 20)) -ge $((TMPFS_GB_MIN + 4)) ] || return
    # World-writable, because PostgreSQL runs as another user.
    directory=$(mktemp -d /dev/shm/tim.XXXX) && chmod 1777 "$directory" && echo "$directory"
}

build() {
    e2e/build-programs &&
        RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo nextest list --locked --list-type binaries-only --message-format json >"$logs/.binaries" &&
        cargo metadata --locked --format-version 1 >"$logs/.metadata"
}

# Runs the README's test command, on the build that clippy has checked.
cargo_test() {
    local log=$logs/.cargo-test
    TMPDIR=${memory:-${TMPDIR:-/tmp}} TIM_TEST_NO_SERVERS=1 RUSTC_WORKSPACE_WRAPPER=clippy-driver \
        timeout 3600 cargo test --locked --no-fail-fast 2>&1 | tee "$log" || return
    ! grep -E '^test (.*::)?full_.* ok$' "$log" || { echo 'the tests above have the prefix full_: add #[ignore = "slow"]'; return 1; }
}

# The build runs clippy in place of rustc, and Cargo repeats its warnings.
clippy_warnings() {
    local output
    output=$(e2e/build-programs 2>&1) && ! grep -q '^warning' <<<"$output" && return
    echo "$output"
    return 1
}

# Builds nothing. The tier `bindings` checks the types of the files that import the wheel.
bindings_style() {
    local crate=node/clients/bindings
    cargo fmt --check --manifest-path $crate/Cargo.toml && shellcheck $crate/build e2e/bindings/check &&
        ruff check --no-cache --target-version py310 $crate e2e/bindings examples/python &&
        mypy --strict --cache-dir /dev/null --python-version 3.10 $crate/write_stub.py &&
        cargo-deny --log-level error --locked --manifest-path $crate/Cargo.toml check bans licenses sources
}

# Runs the tests that `cargo test` ignores.
nextest() {
    TMPDIR=${memory:-${TMPDIR:-/tmp}} cargo-nextest nextest run --binaries-metadata "$logs/.binaries" --cargo-metadata "$logs/.metadata" \
        --run-ignored only --status-level pass "$@"
}

# shared_servers DIRECTORY NAME ARGUMENT...: runs the ignored tests of a binary whose tests share servers, in one process.
shared_servers() {
    local skip=(--skip ::full_)
    [ -z "${TIM_TEST_FULL:-}" ] || skip=()
    timeout 5400 env --chdir="$1" TMPDIR="${memory:-${TMPDIR:-/tmp}}" "$BINARIES/tests/$2" --ignored "${skip[@]}" "${@:3}"
}

# RUSTC_BOOTSTRAP lets the stable test harness report each test's time.
store_tests() { RUSTC_BOOTSTRAP=1 shared_servers node/store suite -Zunstable-options --report-time --test-threads=4 --skip fill_a_database "$@"; }

install_tier() {
    step "check disk space" make_room && step "install prerequisites" e2e/install-prerequisites || return
    [ -n "${TIM_TEST_FULL:-}" ] || return 0
    step "install push verifiers" e2e/push/install && step "install Keycloak" e2e/install-keycloak
}

default_tier() { step "cargo test" cargo_test; }

processes_tier() {
    local profile=default
    [ -z "${TIM_TEST_FULL:-}" ] || profile=full
    export TIM_TEST_PROGRAMS=$BINARIES TIM_TEST_PYTHON=/usr/bin/python3
    step "scenarios with processes, the CLI and the browser" nextest --profile "$profile"
    if runs default; then step "telemetry matches its reference" e2e/check-telemetry "$TIM_TEST_TELEMETRY"; fi
    step "TypeScript SDK" npm test --silent --prefix node/clients/typescript
    [ -z "${TIM_TEST_FULL:-}" ] || step "TypeScript SDK in Expo" e2e/expo/check
}

servers_tier() {
    step "store on PostgreSQL and MariaDB" store_tests
    step "protocol conformance on PostgreSQL and MariaDB" shared_servers node conformance
    step "tim's tables on PostgreSQL and MariaDB" nextest --ignore-default-filter --filterset 'package(=tim-import-upstream)'
}

# With --full, the scenarios run on a release's artifacts: those in TIM_TEST_ARTIFACTS, or newly built ones.
kubernetes_tier() {
    if [ -n "${TIM_TEST_FULL:-}" ] && [ -z "${TIM_TEST_ARTIFACTS:-}" ]; then
        export TIM_TEST_ARTIFACTS=$logs/.artifacts
        step "build the release" e2e/release/build "$TIM_TEST_ARTIFACTS" || return
    fi
    TIM_TEST_BUILT=1 step "kubernetes" e2e/kubernetes/run
}

images_tier() {
    step "tim up --kubernetes" e2e/kubernetes/demo "$BINARIES/tim"
    step "Containerfiles" e2e/images/check "$BINARIES/tim"
    step "Compose" e2e/images/compose "$BINARIES"
}

style_tier() {
    step "format" cargo fmt --all --check
    step "lets and comments in Rust" e2e/check_style.py
    step "shellcheck" shellcheck .ci/run .cargo/rustc e2e/{test-all.sh,api/check-openapi,build-*,check-telemetry,failures,install-*,release/*,images/{check,compile,compose,mirror,quick},kubernetes/{run,demo},push/install,expo/check} e2e/cluster/provisioner examples/public-host/tim-certificate node/{testing/fuzz/run,clients/e2ee/wasm/generate}
    step "workflows" actionlint .github/workflows/*.yaml
    step "version" e2e/release/sync-version --check
    step "biome" e2e/browser/node_modules/.bin/biome ci --error-on-warnings --colors=off
    step "TypeScript types" node/clients/node_modules/.bin/tsc --project e2e/browser
    step "console types" node/clients/node_modules/.bin/tsc --project node/admin/console
    step "chat page types" node/clients/node_modules/.bin/tsc --project node/clients/web
    step "minified chat page" node node/clients/generate_page.mjs --check
    step "WebAssembly module" node/clients/e2ee/wasm/generate --check
    step "chat page's vendored files" node node/clients/web/vendor/generate.mjs --check
    step "SDK types" node/clients/node_modules/.bin/tsc --project node/clients/typescript --noEmit
    step "ruff" ruff check --no-cache --target-version py310 e2e/api e2e/check_style.py e2e/benchmark.py e2e/benchmarks e2e/browser/support e2e/fixtures e2e/interop e2e/kubernetes/metrics_adapter.py e2e/npm_pins.py e2e/observability.py e2e/push examples/backend examples/bot examples/email
    step "Python types" mypy --strict --cache-dir /dev/null --python-version 3.10 e2e/api e2e/check_style.py e2e/benchmark.py e2e/fixtures/generate.py e2e/kubernetes/metrics_adapter.py e2e/npm_pins.py e2e/observability.py examples/backend examples/bot examples/email
    step "site and its links" e2e/site/check
    step "bans, licences, sources" cargo-deny --log-level error check bans licenses sources
    step "style of the bindings" bindings_style
    step "clippy" clippy_warnings
    step "released Rust API" e2e/release/check-api rust "$BINARIES"
    step "released TypeScript API" e2e/release/check-api typescript node/clients/typescript
}

mysql_tier() {
    step "install MySQL" e2e/install-tools mysqld-8.4 mysql-8.4 &&
        TIM_TEST_MYSQL=1 step "store on MySQL 8.4" store_tests mariadb
}

# Builds the last release's node, unless TIM_TEST_RELEASED_NODE already names that binary.
released_node() {
    [ -z "${TIM_TEST_RELEASED_NODE:-}" ] || return 0
    step "build the last release" e2e/build-released-node &&
        TIM_TEST_RELEASED_NODE=$(e2e/build-released-node) && export TIM_TEST_RELEASED_NODE
}

upgrade_tier() { released_node && step "with the last release" nextest --profile upgrade; }

bindings_tier() { step "bindings" e2e/bindings/check "$BINARIES"; }

docs_tier() { RUSTDOCFLAGS="-D warnings" step "API documentation" cargo doc --locked --no-deps --quiet; }

# Optimised, because that is over ten times faster.
simulation_tier() {
    step "long simulator tests" cargo test --locked --profile simulation -p tim-simulator --test simulations -- --ignored
    step "simulation, $SIMULATION_SEEDS seeds" cargo sim --seeds "$SIMULATION_SEEDS" --from 1
}

fuzz_tier() { step "fuzz every decoder, $FUZZ_SECONDS s in all" node/testing/fuzz/run "$FUZZ_SECONDS"; }

release_tier() {
    step "release archive" e2e/release/check archive
    step "cargo install --git" e2e/release/check git
}

readonly DEFAULT_TIERS=(install default style processes servers bindings kubernetes)
readonly ALL_TIERS=("${DEFAULT_TIERS[@]}" images mysql upgrade docs simulation fuzz release)
tiers=() implied=("${DEFAULT_TIERS[@]}")
for argument; do
    case $argument in
        --full) export TIM_TEST_FULL=1 && implied=("${ALL_TIERS[@]}") ;;
        -h | --help) sed -n '2,8s/^# \?//p' e2e/test-all.sh && exit ;;
        tests) tiers+=(default processes servers) ;;
        unit) tiers+=(default) ;;
        examples | browser) tiers+=(processes) ;;
        licences) tiers+=(style) ;;
        *)
            [[ " ${ALL_TIERS[*]} " == *" $argument "* ]] || { echo "unknown tier \"$argument\"; choose from: ${ALL_TIERS[*]}" >&2; exit 2; }
            tiers+=("$argument")
            ;;
    esac
done
[ ${#tiers[@]} -gt 0 ] || tiers=("${implied[@]}")
[ -z "${TIM_TEST_FULL:-}" ] || export PROPTEST_CASES=${PROPTEST_CASES:-256}
[[ " ${TIM_TEST_SKIP:-} " != *" tests "* ]] || TIM_TEST_SKIP+=" default processes servers"
for tier in "${tiers[@]}"; do runs "$tier" || skipped+=("$tier"); done

build_tier() {
    step "build" build || return
    if runs kubernetes || runs images; then step "build the test cluster" e2e/cluster/cluster build; fi
}

# Runs a tier at the lowest priority, for a subshell. Prints the assignments that add its results to those of the parent.
background_tier() {
    renice -n 19 -p "$BASHPID" >/dev/null
    passed=0 failed=0 failed_logs=() step_times=() tier_times=()
    timed tier_times "$1" "${1}_tier" >"$logs/.background" 2>&1
    echo "passed=\$((passed + $passed)) failed=\$((failed + $failed)) failed_logs+=(${failed_logs[*]@Q})"
    echo "step_times+=(${step_times[*]@Q}) tier_times+=(${tier_times[*]@Q})"
}

# The Kubernetes scenarios leave a third of the CPU time idle, and the lints have no timeouts.
kubernetes_beside_style() {
    local style
    background_tier style >"$logs/.results" &
    style=$!
    timed tier_times kubernetes kubernetes_tier
    wait "$style" || step "the tier style has finished" false
    cat "$logs/.background"
    eval "$(cat "$logs/.results")"
}

# Otherwise one thing at a time: beside a compiler, tests get too little CPU time.
run_tiers() {
    local tier together=
    if runs install; then timed tier_times install install_tier || return; fi
    for tier in default processes servers kubernetes images mysql upgrade bindings; do
        if runs "$tier"; then
            timed tier_times build build_tier || return
            break
        fi
    done
    memory=$(memory_directory) || echo "test databases stay on disk: /dev/shm is noexec or has less than $TMPFS_GB_MIN GB available"
    # With --full, the tier `kubernetes` begins with a build.
    if runs style && runs kubernetes && [ -z "${TIM_TEST_FULL:-}" ]; then together=1; fi
    for tier in "${ALL_TIERS[@]:1}"; do
        case $together$tier in
            1style) ;;
            1kubernetes) kubernetes_beside_style ;;
            *) if runs "$tier"; then timed tier_times "$tier" "${tier}_tier"; fi ;;
        esac
    done
}
timed tier_times total run_tiers

printf '\nseconds  slowest tests\n%s\n' "$(slowest_tests)"
printf '\nseconds     CPU  step\n' && printf '%s\n' "${step_times[@]}"
printf '\nseconds     CPU  tier\n' && printf '%s\n' "${tier_times[@]}"
[ "$failed" = 0 ] || printf '\nfailures\n%s\n' "$(failures)"
[ ${#skipped[@]} = 0 ] || printf 'SKIPPED by TIM_TEST_SKIP: %s\n' "${skipped[*]}"
printf '\n%d passed, %d failed, %d skipped\n' "$passed" "$failed" "${#skipped[@]}"
[ "$failed" = 0 ]
