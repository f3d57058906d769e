#!/usr/bin/env bash
# Builds an optimized simulation with all patches of this directory, and prints its path. Each patch acts only if PLANTED lists its name.
# Without that variable, a seed has the same trace as in run.sh, and takes half of the time.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. scripts/env.sh

work=$CARGO_TARGET_DIR/planted
mkdir -p "$work/source"
tree=$(
    export GIT_INDEX_FILE=$work/next-index
    rm -f "$GIT_INDEX_FILE"
    git read-tree HEAD && git add --all && git apply --cached testing/cluster-sim/planted/*.patch && git write-tree
)
# This writes only the files that differ from the last build, so cargo keeps the other crates.
GIT_INDEX_FILE=$work/index git --work-tree "$work/source" read-tree --reset -u "$tree"
cd "$work/source"
CARGO_TARGET_DIR=$work/target cargo build --quiet --locked --package cluster-sim --profile simulation \
    --config .cargo/simulation.toml >&2
echo "$work/target/simulation/cluster-sim"
