#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: runs the directory SUITE, or test_SUITE.py, against the HDFS gateway.
# run.sh benchmark [OPTION...] and run.sh privacy_benchmark measure it.
# ASHLAR names the binary, and `scripts/tools.sh hdfs` installs the clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
suite=${1:?the name of a suite}
[ "$(id -u)" -eq 0 ] || skip "HDFS suite $*" "the tests act as several users, which needs root"
need_tool hadoop/jars hdfs "HDFS suite $*"
python=$tools/hdfs-python/bin/python
case $suite in
benchmark) with_harness "$python" testing/bench/hdfs_benchmark.py "$ashlar" "$dir" "${@:2}" ;;
privacy_benchmark) with_harness "$python" testing/bench/hdfs_privacy.py "$ashlar" "$dir" ;;
*)
    tests=testing/hdfs/$suite
    [ -d "$tests" ] || tests=testing/hdfs/test_$suite.py
    run_pytest "$python" "$tests" "${@:2}"
    ;;
esac
