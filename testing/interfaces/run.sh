#!/usr/bin/env bash
# run.sh ARGUMENT...: runs the interface thrasher, whose --help lists the arguments; `run.sh self-test` tests its checks. ASHLAR names the
# binary, and ASHLAR_WHEELS the directory of the wheel if it is not wheel/ beside the binary. `scripts/tools.sh thrasher` installs the clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool thrasher/bin/pytest thrasher "the interface thrasher"
[[ $(id -u) -eq 0 && -e /dev/fuse ]] || skip "the interface thrasher" "it needs root and /dev/fuse"
python=$tools/thrasher/bin/python
"$python" -m zipfile --extract "${ASHLAR_WHEELS:-$(dirname "$ashlar")/wheel}"/ashlar_fs-*.whl "$dir/site"
ASHLAR_RELEASED=$(scripts/released.sh "$(<integration-tests/released/NEWEST)")
export ASHLAR_RELEASED
# The four users reach the mounts and the reference tree through this directory.
chmod 755 "$dir"
export TMPDIR=$dir PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$dir/site:testing/interfaces:testing/bench:testing/hdfs:testing/nbd:testing/install:testing/sign-on
PYTHONPATH+=:testing/notifications
if [ "${1:-}" = self-test ]; then
    "$python" -m pytest -q -p no:cacheprovider testing/interfaces "${@:2}"
else
    "$python" -m thrasher "$@"
fi
