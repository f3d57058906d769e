#!/usr/bin/env bash
# large-directory.sh [ENTRIES]: runs large_directory.py. ASHLAR names the binary, and ASHLAR_WHEELS the directory of the wheel if it is not dist/.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
scripts/tools.sh thrasher
python=$tools/thrasher/bin/python
wheels=${ASHLAR_WHEELS:-dist}
unpack_wheel
with_harness "$python" testing/bench/large_directory.py "$ashlar" "$@"
