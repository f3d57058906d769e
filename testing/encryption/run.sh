#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: runs test_SUITE.py. ASHLAR names the binary, and ASHLAR_WHEELS the directory of the Python package's
# wheel if it is not wheel/ beside the binary. `scripts/tools.sh encryption` installs the clients and Vault.
set -euo pipefail
cd "$(dirname "$0")/../.."

# This suite writes through the clients of the interface thrasher.
[ "${1:-}" != markers ] || exec testing/interfaces/run.sh "$@"

. scripts/cluster.sh
suite=${1:?the name of a suite}
need_tool thrasher/bin/pytest encryption "encryption suite $suite"
python=$tools/thrasher/bin/python
case $suite in
keys | erasure | recipes) ;;
vault) need_tool vault/bin/vault encryption "encryption suite $suite" ;;
*)
    [[ $(id -u) -eq 0 && -e /dev/fuse ]] || skip "encryption suite $suite" "it needs root and /dev/fuse"
    [ "$suite" != search ] || need_tool vault/bin/vault encryption "encryption suite $suite"
    unpack_wheel
    ;;
esac
VAULT_PROGRAM=$tools/vault/bin/vault run_pytest "$python" "testing/encryption/test_$suite.py" "${@:2}"
