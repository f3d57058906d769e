#!/usr/bin/env bash
# Joins the cluster if the volume is empty, and looks up the rack of the pod's node.
set -euo pipefail
# shellcheck source=packaging/helm/ashlar/scripts/api.sh
. /scripts/api.sh
cd /data

# The operator creates this file on the empty volume, so the decision applies to no other volume.
consent=replace-lost-volume

# Returns only if the key of this pod's name may be revoked. An empty volume can be a disk that is not mounted.
check_replacement() {
    local service
    service=$(ashlar admin report --json | jq --raw-output --arg host "$POD_NAME" '[.datanodes[] | select(.host == $host)][0].service')
    case $service in
    # An earlier attempt has joined and never started, or the datanode was forgotten.
    null) ;;
    # It holds nothing that is needed, and its successor would inherit this state.
    decommissioned) ashlar admin forget "$POD_NAME" >&2 ;;
    *)
        [ ! -e "$consent" ] || return 0
        echo "the volume is empty, but $POD_NAME has stored data. If its disk is not mounted, mount it and delete this pod." \
            "If the disk is lost for good: kubectl exec $POD_NAME -c prepare -- touch /data/$consent" >&2
        [ -n "${WAIT_FOR_OPERATOR:-}" ] || exit 1
        trap 'exit 1' TERM
        until [ -e "$consent" ]; do sleep 1; done
        ;;
    esac
}

if [ ! -e node ]; then
    rm -rf new
    if ! invitation=$(ashlar admin invite "${POD_NAME:?}" 2>/run/ashlar/refusal); then
        # Only the leader gives this refusal, so the report that follows is current.
        grep --quiet 'already has a key' /run/ashlar/refusal || { cat /run/ashlar/refusal >&2 && exit 1; }
        check_replacement
        invitation=$(ashlar admin invite --replace "$POD_NAME")
    fi
    ashlar init new --join "${SEED:?}" --datanode "$POD_NAME" --listen "${ADDRESS:?}" --invitation - <<<"$invitation"
    sync -f new && mv new node
fi
rm -f "$consent"
# fsGroup may have made the key writable for the group, which is refused.
chmod 0600 node/*.key

rack=default
if [ -n "${RACK_LABEL:-}" ]; then
    rack=$(api "nodes/${NODE_NAME:?}" --fail | jq --raw-output --arg name "$RACK_LABEL" '.metadata.labels[$name] // "default"')
fi
echo "/$rack" >/run/ashlar/rack
