#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: runs test_SUITE.py. ASHLAR names the binary, and ASHLAR_WHEELS the directory of the Python package's
# wheel if it is not wheel/ beside the binary. `scripts/tools.sh encryption` installs the clients and Vault.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
suite=${1:?the name of a suite}
need_tool thrasher/bin/pytest encryption "encryption suite $suite"
python=$tools/thrasher/bin/python
case $suite in
keys) ;;
vault) need_tool vault/bin/vault encryption "encryption suite $suite" ;;
*)
    [[ $(id -u) -eq 0 && -e /dev/fuse ]] || skip "encryption suite $suite" "it needs root and /dev/fuse"
    "$python" -m zipfile --extract "${ASHLAR_WHEELS:-$(dirname "$ashlar")/wheel}"/ashlar_fs-*.whl "$dir/site"
    ASHLAR_RELEASED=${ASHLAR_RELEASED:-$(scripts/released.sh "$(<integration-tests/released/NEWEST)")}
    export ASHLAR_RELEASED
    ;;
esac
# Other users reach mounts through this directory.
chmod 755 "$dir"
export ASHLAR=$ashlar VAULT_PROGRAM=$tools/vault/bin/vault TMPDIR=$dir PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$dir/site
for modules in encryption interfaces sign-on bench hdfs nbd install notifications s3; do PYTHONPATH+=:$PWD/testing/$modules; done
"$python" -m pytest -q -p no:cacheprovider -p pytest_skips --basetemp "$dir/pytest" "testing/encryption/test_$suite.py" "${@:2}"
