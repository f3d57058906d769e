#!/usr/bin/env bash
# released.sh COMMIT: prints the path of the program of a released commit, and builds it first if necessary. It has the libraries of
# its own Cargo.lock, and the compiler of this checkout.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

commit=${1:?COMMIT is missing}
work=$ashlar_cache/released/build
kept=$ashlar_cache/released/$commit/ashlar

build() {
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "commit $commit is not in this clone; fetch the whole history: git fetch --unshallow" >&2
        exit 1
    fi
    rm -rf "$work/source"
    mkdir -p "$work/source" "$(dirname "$kept")"
    # New times: cargo takes older sources for compiled.
    git archive "$commit" | tar --extract --touch --directory "$work/source"
    cp rust-toolchain.toml "$work/source/"
    # With the same profiles, which end the manifest, releases share most of their compiled dependencies.
    sed -i '/^\[profile\./,$d' "$work/source/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$work/source/Cargo.toml"
    cd "$work/source"
    echo "building the program of $commit" >&2
    CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 RUSTFLAGS=--cap-lints=allow \
        cargo build --quiet --locked --package cli --bin ashlar --config profile.dev.debug=false >&2
    strip --strip-debug -o "$kept.new" "$work/target/debug/ashlar"
    mv "$kept.new" "$kept"
}

if [ ! -x "$kept" ]; then
    mkdir -p "$work"
    # Tests that run side by side may all find it missing, and all releases are built in one directory.
    exec 9>"$work/lock"
    flock 9
    [ -x "$kept" ] || build
fi
echo "$kept"
