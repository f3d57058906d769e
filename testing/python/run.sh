#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...]: installs the wheel of the Python package outside the checkout, and tests it. ASHLAR names the binary, and
# ASHLAR_WHEELS the directory of the wheel if it is not wheel/ beside the binary. `scripts/tools.sh python` installs the data tools.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool python/bin/pytest python "the Python package"
"$tools/python/bin/pip" install --quiet --disable-pip-version-check --no-index --no-deps --target "$dir/site" "$wheels"/ashlar_fs-*.whl
cd "$dir"
run_pytest "$tools/python/bin/python" "$checkout/testing/python" "$@"
