#!/usr/bin/env bash
# Joins the cluster if the volume is empty, and looks up the rack of the pod's node.
set -euo pipefail
# shellcheck source=packaging/helm/ashlar/scripts/api.sh
. /scripts/api.sh
cd /data

if [ ! -e node ]; then
    rm -rf new
    # An earlier attempt, or a lost volume, may have registered the name.
    invitation=$(ashlar admin invite "${POD_NAME:?}" || ashlar admin invite --replace "$POD_NAME")
    ashlar init new --join "${SEED:?}" --datanode "$POD_NAME" --listen "${ADDRESS:?}" --invitation - <<<"$invitation"
    sync -f new && mv new node
fi
# fsGroup may have made the key writable for the group, which is refused.
chmod 0600 node/*.key

rack=default
if [ -n "${RACK_LABEL:-}" ]; then
    rack=$(api "nodes/${NODE_NAME:?}" --fail | jq --raw-output --arg name "$RACK_LABEL" '.metadata.labels[$name] // "default"')
fi
echo "/$rack" >/run/ashlar/rack
