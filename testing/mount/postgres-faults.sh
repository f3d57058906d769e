#!/usr/bin/env bash
# postgres-faults.sh [PYTEST_ARGUMENT...]: runs test_postgres_faults.py, whose options are in conftest.py. ASHLAR names the binary, and
# ASHLAR_MOUNT_DURABILITY the mode of the mount.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
/usr/bin/python3 -c 'import pytest' 2>/dev/null || skip "PostgreSQL under faults" "pytest is missing; run scripts/tools.sh mount"
run_pytest /usr/bin/python3 testing/mount --capture=no --data-parent="${TMPDIR:-/tmp}" "$@"
