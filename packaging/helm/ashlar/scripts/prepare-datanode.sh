#!/usr/bin/env bash
# Prepares the volume of a datanode, and looks up the rack of the pod's node.
set -euo pipefail
# shellcheck source=packaging/helm/ashlar/scripts/api.sh
. /scripts/api.sh
cd /data
trap 'exit 1' TERM

prepare() { ashlar prepare datanode "$PWD" --name "${POD_NAME:?}" --listen "${ADDRESS:?}" --join "${SEED:?}"; }

# For an image of version 0.3.0, which lacks `ashlar prepare`. It replaces the key of a lost volume without asking.
prepare_for_0_3() {
    if [ ! -e node ]; then
        rm -rf new
        # An earlier attempt may have registered the name.
        invitation=$(ashlar admin invite "${POD_NAME:?}" || ashlar admin invite --replace "$POD_NAME")
        ashlar init new --join "${SEED:?}" --datanode "$POD_NAME" --listen "${ADDRESS:?}" --invitation - <<<"$invitation"
        sync -f new
        mv new node
    fi
    # fsGroup may have made the key writable for the group, which is refused.
    chmod 0600 node/*.key
}

if ! ashlar prepare --help >/dev/null 2>&1; then
    prepare_for_0_3
elif prepare; then
    :
elif [ $? = 3 ]; then
    echo "if the disk is only unmounted, mount it and delete this pod." \
        "If it is lost: kubectl exec $POD_NAME -c prepare -- touch /data/replace-lost-volume" >&2
    [ -n "${WAIT_FOR_OPERATOR:-}" ] || exit 1
    until [ -e replace-lost-volume ]; do sleep 1; done
    prepare
else
    exit 1
fi

rack=default
if [ -n "${RACK_LABEL:-}" ]; then
    rack=$(api "nodes/${NODE_NAME:?}" --fail | jq --raw-output --arg name "$RACK_LABEL" '.metadata.labels[$name] // "default"')
fi
echo "/$rack" >/run/ashlar/rack
