#!/usr/bin/env bash
# Builds the `ashlar` that tests run, and prints its path. The simulation, `cluster-sim`, is built beside it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

# `--workspace --examples` selects the features of the tests, whose dependencies are compiled already.
cargo build --quiet --locked --workspace --bin ashlar --bin cluster-sim --examples --config .cargo/tested.toml >&2
# Any other build replaces the file in debug/.
mkdir -p "$CARGO_TARGET_DIR/tested"
ln --force "$CARGO_TARGET_DIR"/debug/{ashlar,cluster-sim} "$CARGO_TARGET_DIR/tested/"
echo "$CARGO_TARGET_DIR/tested/ashlar"
