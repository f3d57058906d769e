#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: runs the directory SUITE, or test_SUITE.py, against the S3 gateway. ASHLAR names the binary.
set -euo pipefail
cd "$(dirname "$0")/../.."

suite=${1:?the name of a suite}
# This suite adds addresses to the loopback device.
if [[ $suite = networks && -z ${ASHLAR_ISOLATED:-} ]] && unshare --mount --net true 2>/dev/null; then
    exec scripts/isolate.sh testing/s3/run.sh "$@"
fi

. scripts/cluster.sh
case $suite in
matrix) environment=s3-matrix group=s3 ;;
applications) environment=s3-applications group=s3_applications ;;
*) environment=s3-clients group=cluster ;;
esac
need_tool "$environment/bin/pytest" "$group" "S3 suite $suite"
[ "$suite" != migration ] || need_tool s3-sources/bin/minio s3_sources "S3 suite $suite"
tests=testing/s3/$suite
[ -d "$tests" ] || tests=testing/s3/test_$suite.py
run_pytest "$tools/$environment/bin/python" "$tests" "${@:2}"
