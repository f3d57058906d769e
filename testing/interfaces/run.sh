#!/usr/bin/env bash
# run.sh recorded|seeded|markers|self-test [PYTEST_ARGUMENT...]: runs tests that use the interface thrasher; self-test tests its checks.
# run.sh OPTION...: runs a search, whose options --help lists.
# ASHLAR names the binary, and ASHLAR_WHEELS the directory of the wheel if it is not wheel/ beside the binary. `scripts/tools.sh thrasher`
# installs the clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool thrasher/bin/pytest thrasher "the interface thrasher"
[[ $(id -u) -eq 0 && -e /dev/fuse ]] || skip "the interface thrasher" "it needs root and /dev/fuse"
python=$tools/thrasher/bin/python
unpack_wheel
case ${1:-} in
self-test) run_pytest "$python" testing/interfaces/test_thrasher.py "${@:2}" ;;
recorded | seeded | markers) run_pytest "$python" "testing/interfaces/test_$1.py" "${@:2}" ;;
*) with_harness "$python" -m interfaces.thrasher "$@" ;;
esac
