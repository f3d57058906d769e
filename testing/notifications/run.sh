#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...]: tests event notifications. ASHLAR names the binary, and `scripts/tools.sh notifications` installs the consumers.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool notifications/bin/pytest notifications "event notifications"
KAFKA_JARS=$tools/cookbook-kafka/jars run_pytest "$tools/notifications/bin/python" testing/notifications "$@"
