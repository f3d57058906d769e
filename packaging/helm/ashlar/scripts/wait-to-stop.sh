#!/usr/bin/env bash
# wait-to-stop.sh NODE: waits until the node can stop without making anything unavailable, or for STOP_WAIT seconds.
set -uo pipefail

# Only code 3 is a refusal. If other failures outlast an election, there is no cluster to protect, or it does not know the node.
last_refusal=0
while [ "$SECONDS" -lt "${STOP_WAIT:?}" ] && [ $((SECONDS - last_refusal)) -lt 30 ]; do
    timeout 30 ashlar admin ok-to-stop "$1"
    case $? in
    0) break ;;
    # An uninstallation has removed the Service of the namenodes. They cannot be reached then, which is a refusal too.
    3) ! getent hosts "${SEED%:*}" >/dev/null || last_refusal=$SECONDS ;;
    esac
    sleep 2
done
touch /run/ashlar/may-stop
