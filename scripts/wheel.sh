#!/usr/bin/env bash
# wheel.sh DIRECTORY [MATURIN_ARGUMENT...]: builds the wheel of the Python package into a directory, and removes older ones from it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

directory=${1:?DIRECTORY is missing}
scripts/tools.sh maturin
rm -f "$directory"/ashlar*.whl
"$ashlar_cache/tools/maturin/bin/maturin" build --quiet --out "$directory" "${@:2}"
