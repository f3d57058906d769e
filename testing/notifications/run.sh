#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...] | benchmark [OPTION...]: tests or measures event notifications. ASHLAR names the binary, and
# `scripts/tools.sh notifications` installs the writers and consumers.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
for tool in notifications/bin/pytest cookbook-spark/bin/pyspark; do need_tool $tool notifications "event notifications"; done
export KAFKA_JARS=$tools/cookbook-kafka/jars
if [ "${1:-}" = benchmark ]; then
    with_harness "$tools/notifications/bin/python" testing/notifications/delivery_rates.py "${@:2}"
else
    run_pytest "$tools/notifications/bin/python" testing/notifications "$@"
fi
