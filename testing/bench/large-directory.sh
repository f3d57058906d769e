#!/usr/bin/env bash
# large-directory.sh [ENTRIES]: runs large_directory.py. ASHLAR names the binary, and ASHLAR_WHEELS the directory of the wheel if it is not dist/.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
scripts/tools.sh thrasher
python=$tools/thrasher/bin/python
"$python" -m zipfile --extract "${ASHLAR_WHEELS:-dist}"/ashlar_fs-*.whl "$dir/site"
PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$dir/site:testing/hdfs "$python" testing/bench/large_directory.py "$ashlar" "$@"
