#!/usr/bin/env bash
# interfaces.sh overview|python|nbd|nbd-aging|training [OPTION...]: runs interfaces.py or training.py with the wheel in dist/. ASHLAR names the binary.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
[[ ${1:-} == nbd* ]] || "$tools/interfaces/bin/pip" install --quiet --disable-pip-version-check --no-index --no-deps --target "$dir/site" dist/ashlar_fs-*_"$(uname -m)".whl
script=interfaces.py
if [ "${1:-}" = training ]; then
    script=training.py
    shift
fi
with_harness "$tools/interfaces/bin/python" "testing/bench/$script" "$ashlar" "$@"
