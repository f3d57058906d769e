#!/usr/bin/env bash
# setup.sh [client]: installs what a build needs on Debian 12: packages, Rust and, where available, a prebuilt RocksDB. With `client`, only
# what the binary without servers needs.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

packages=(binutils ca-certificates curl gcc git libc6-dev make pkg-config protobuf-compiler)
# libclang generates the bindings of RocksDB, and ccache shares its compiled C++ between profiles.
[ "${1:-}" = client ] || packages+=(ccache g++ libclang-dev)
scripts/packages.sh "${packages[@]}"

if ! command -v cargo >/dev/null; then
    echo "installing rustup in ${CARGO_HOME:-$HOME/.cargo}"
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    curl --fail --silent --show-error --location --output "$work/rustup-init" \
        "${RUSTUP_UPDATE_ROOT:-https://static.rust-lang.org/rustup}/dist/$(uname -m)-unknown-linux-gnu/rustup-init"
    chmod +x "$work/rustup-init"
    "$work/rustup-init" --quiet -y --no-modify-path --profile minimal --default-toolchain none >/dev/null
fi
# The version in rust-toolchain.toml.
cargo --version >/dev/null 2>&1 || rustup toolchain install --no-self-update

[ "${1:-}" = client ] || scripts/rocksdb.sh
