# shellcheck shell=bash
# Provides the cluster's binaries: links the packaged ones and compiles those in modules/.

PACKAGED=(etcd kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl coredns helm)
COMPILED=(pause collector)

build_pause() { gcc -O2 -static -s -o "$BIN/pause" "$HERE/modules/pause/pause.c"; }

# The collector is mostly idle, so favour build time: no optimisation, inlining or debug information.
build_collector() {
  command -v go >/dev/null || fail "building the collector requires Go 1.25 or newer: https://go.dev/dl"
  GOGC=400 CGO_ENABLED=0 nice -n 10 go build -C "$HERE/modules/collector" -mod=readonly -buildvcs=false -trimpath \
    -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$BIN/collector" .
}

# Covers the module's sources and this file, which holds the compiler flags.
fingerprint() { cat "$HERE/modules/$1"/* "$HERE/lib/build.sh" | sha256sum | cut -d' ' -f1; }

is_built() { [ -x "$BIN/$1" ] && [ "$(cat "$BIN/.$1.stamp" 2>/dev/null)" = "$(fingerprint "$1")" ]; }

build() {
  local module seconds
  "$HERE/../install-tools" "${PACKAGED[@]}"
  exec 9>"$BIN/.lock"
  flock 9                     # a concurrent build waits and reuses the result
  for module in "${COMPILED[@]}"; do
    is_built "$module" && continue
    say "cluster: building $module"
    seconds=$SECONDS
    "build_$module"
    fingerprint "$module" >"$BIN/.$module.stamp"
    say "cluster: built $module in $((SECONDS - seconds)) s"
  done
  exec 9>&-
}

require_built() {
  local name
  for name in "${PACKAGED[@]}"; do
    [ -x "$BIN/$name" ] || fail "$name is not installed: run \`$0 build\`"
  done
  for name in "${COMPILED[@]}"; do
    is_built "$name" || fail "$name is missing or out of date: run \`$0 build\`"
  done
}
