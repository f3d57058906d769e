#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: runs test_SUITE.py. ASHLAR names the binary, and ASHLAR_WHEELS the directory of the Python package's
# wheel if it is not wheel/ beside the binary. `scripts/tools.sh sign_on` installs the clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
suite=${1:?the name of a suite}
need_tool thrasher/bin/pytest sign_on "sign-on suite $suite"
python=$tools/thrasher/bin/python
# Only tests with the fixture `wheel` need it.
if compgen -G "$wheels/ashlar_fs-*.whl" >/dev/null; then unpack_wheel; fi
run_pytest "$python" "testing/sign-on/test_$suite.py" "${@:2}"
