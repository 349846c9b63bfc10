#!/bin/sh
# Installs tim and tim-node from a release. It also runs with the tools of macOS.
set -eu

# The release workflow fills in the release's own URL.
from=

usage() {
    cat <<'USAGE'
Usage: sh install.sh [--from URL] [--to DIRECTORY]
  --from URL        the directory with a release's archives and SHA256SUMS (default: this script's release)
  --to DIRECTORY    where to install tim and tim-node (default: ~/.local/bin)
USAGE
}

fail() {
    printf 'install: %s\n' "$*" >&2
    exit 1
}

target() {
    case "$(uname -s) $(uname -m)" in
        "Linux x86_64") echo x86_64-unknown-linux-gnu ;;
        "Linux aarch64") echo aarch64-unknown-linux-gnu ;;
        "Darwin arm64") echo aarch64-apple-darwin ;;
        "Darwin x86_64") echo x86_64-apple-darwin ;;
        *) fail "there is no archive for $(uname -sm); build with cargo install, or use WSL 2 on Windows" ;;
    esac
}

download() { # NAME
    curl --fail --silent --show-error --globoff --location --proto-redir =https --retry 2 --connect-timeout 30 \
        --speed-limit 1000 --speed-time 60 --max-filesize 2000000000 --output "$work/$1" "$from/$1" ||
        fail "cannot download $from/$1; check the URL and your connection"
}

sha256() {
    if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -d' ' -f1
}

read_arguments() {
    to=${HOME:+$HOME/.local/bin}
    while [ $# -gt 0 ]; do
        case $1 in
            --from | --to)
                [ $# -gt 1 ] || fail "$1 needs a value; see --help"
                if [ "$1" = --from ]; then from=$2; else to=$2; fi
                shift
                ;;
            --from=*) from=${1#*=} ;;
            --to=*) to=${1#*=} ;;
            -h | --help) usage && exit ;;
            *) fail "unknown argument \"$1\"; see --help" ;;
        esac
        shift
    done
    from=${from%/}
    [ -n "$from" ] || fail "this copy of the script belongs to no release; pass --from URL"
    # The checksums come from the same place as the archive, so the transport must protect them.
    printf '%s\n' "$from/" | grep -Eq '^(https://|file://|http://(127\.0\.0\.1|localhost)(:[0-9]+)?/)' ||
        fail "--from must start with https:// or file://, not \"$from\""
    case $to in
        "") fail "there is no directory to install to; pass --to DIRECTORY" ;;
        /*) ;;
        \~/*) to=$HOME/${to#??} ;;
        *) to=$PWD/$to ;;
    esac
}

main() {
    read_arguments "$@"
    command -v curl >/dev/null || fail "curl is missing; install it"
    command -v sha256sum >/dev/null || command -v shasum >/dev/null || fail "sha256sum is missing; install coreutils"
    target=$(target)
    # On the destination's file system, a rename replaces a binary atomically, even while it runs.
    work=$(mkdir -p "$to" && mktemp -d "$to/.timcluster.XXXXXX") || fail "cannot write to $to; pass another --to DIRECTORY"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM

    download SHA256SUMS
    entry=$(tr -d '\r' <"$work/SHA256SUMS" | grep -E "^[0-9a-f]{64} [ *]timcluster-[0-9.]+-$target\.tar\.gz\$") ||
        fail "$from/SHA256SUMS lists no archive for $target; check the URL, or build with cargo install"
    [ "$(echo "$entry" | wc -l)" -eq 1 ] || fail "$from/SHA256SUMS lists several versions; pass the URL of one release"
    archive=${entry##*[ *]}
    echo "downloading $archive"
    download "$archive"
    [ "$(sha256 <"$work/$archive")" = "${entry%% *}" ] || fail "$archive does not match its checksum, so nothing was installed; retry, or use another --from"

    name=${archive%.tar.gz}
    (cd "$work" && tar -xzof "$archive" "$name/tim" "$name/tim-node") || fail "cannot unpack $archive; check the free space in $to"
    for program in tim tim-node; do
        [ ! -d "$to/$program" ] || fail "$to/$program is a directory; pass another --to DIRECTORY"
        "$work/$name/$program" --version >/dev/null ||
            fail "$program does not run here, so nothing was installed; on Linux it needs glibc 2.28 or newer, and otherwise use cargo install"
    done
    mv -f "$work/$name/tim-node" "$work/$name/tim" "$to"
    printf 'installed tim and tim-node in %s\n' "$to"
    [ "$(command -v tim)" = "${to%/}/tim" ] || printf 'add %s to the start of PATH\n' "$to"
    echo "start a cluster with: tim up"
}

# A truncated download of this script runs nothing.
{ main "$@"; }
