#!/usr/bin/env bash
# wait-to-stop.sh NODE: waits until the node can stop without making anything unavailable, or for STOP_WAIT seconds.
set -uo pipefail

# getent has one exit code for a missing name and for a DNS server that does not answer. The messages of bash differ.
is_uninstalled() {
    # shellcheck disable=SC2016 # The inner shell expands its arguments.
    [[ $(LC_ALL=C timeout 20 bash -c ': <"/dev/tcp/$1/$2"' probe "${SEED%:*}" "${SEED##*:}" 2>&1) = *"Name or service not known"* ]]
}

# Only code 3 is a refusal. If other failures outlast an election, there is no cluster to protect, or it does not know the node.
last_refusal=0
while [ "$SECONDS" -lt "${STOP_WAIT:?}" ] && [ $((SECONDS - last_refusal)) -lt 30 ]; do
    timeout 30 ashlar admin ok-to-stop "$1"
    case $? in
    0) break ;;
    # An uninstallation has removed the Service of the namenodes. They cannot be reached then, which is a refusal too.
    3) is_uninstalled || last_refusal=$SECONDS ;;
    esac
    sleep 2
done
touch /run/ashlar/may-stop
