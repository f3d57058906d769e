#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...]: runs real NBD clients against `ashlar nbd`. ASHLAR names the binary, and `scripts/tools.sh nbd` installs the
# clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
# Debian's interpreter has the bindings of libnbd.
/usr/bin/python3 -c 'import nbd, pytest' 2>/dev/null || skip "NBD clients" "libnbd or pytest is missing; run scripts/tools.sh nbd"
run_pytest /usr/bin/python3 testing/nbd "$@"
