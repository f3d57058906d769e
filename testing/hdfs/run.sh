#!/usr/bin/env bash
# run.sh SUITE [ARGUMENT...]: runs a suite of hdfs_suites.py against the HDFS gateway. ASHLAR names the binary, and `scripts/tools.sh hdfs`
# installs the clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool hadoop/jars hdfs "HDFS suite $*"
[ "$(id -u)" -eq 0 ] || skip "HDFS suite $*" "the tests act as several users, which needs root"
PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench:testing/s3 "$tools/hdfs-python/bin/python" testing/hdfs/hdfs_suites.py "$ashlar" "$dir" "$@"
