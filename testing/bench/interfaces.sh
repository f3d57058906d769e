#!/usr/bin/env bash
# interfaces.sh overview|python|nbd|nbd-aging: runs interfaces.py with the wheel in dist/. ASHLAR names the binary.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
[[ ${1:-} == nbd* ]] || "$tools/interfaces/bin/pip" install --quiet --disable-pip-version-check --no-index --no-deps --target "$dir/site" dist/ashlar_fs-*.whl
with_harness "$tools/interfaces/bin/python" testing/bench/interfaces.py "$ashlar" "$@"
