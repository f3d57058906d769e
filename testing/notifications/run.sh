#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...]: tests event notifications. ASHLAR names the binary, and `scripts/tools.sh notifications` installs the consumers.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool notifications/bin/pytest notifications "event notifications"
ASHLAR=$ashlar KAFKA_JARS=$tools/cookbook-kafka/jars PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench \
    "$tools/notifications/bin/pytest" -q -p no:cacheprovider -p pytest_skips --basetemp "$dir/pytest" testing/notifications "$@"
