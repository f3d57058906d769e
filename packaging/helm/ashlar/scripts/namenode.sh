#!/usr/bin/env bash
# namenode.sh [ARGUMENT...]: prepares an empty volume as a founder of the cluster or as a replacement, and runs the namenode.
set -euo pipefail
number=$((${POD_NAME##*-} + 1))
cd /data

if [ ! -e founder ] && [ ! -e replacement ]; then
    rm -rf new
    if [ -e "/keys/founder-$number.toml" ]; then
        install -d -m 0700 new
        install -m 0600 "/keys/founder-$number.toml" new/identity.toml
        sync -f new && mv new founder
    else
        members=$(ashlar admin raft status) || true
        if [[ $members != *" leader "* ]]; then
            echo "the volume is empty, and no namenode leads the cluster of the Secret ${PREFIX:=ashlar}-cluster. Start the other namenodes," \
                "or attach this pod's disk. To give up that cluster with all its data and found a new one: uninstall, delete the claims and" \
                "the Secrets $PREFIX-cluster, $PREFIX-gateway, $PREFIX-csi and $PREFIX-tls, and install again" >&2
            exit 1
        elif [[ $members = *"${ADDRESS:?}"* ]]; then
            echo "the volume is empty, but $ADDRESS is a member; remove it with: ashlar admin raft remove NUMBER" >&2
            exit 1
        fi
        ashlar init new --join "${SEED:?}" --listen "${ADDRESS:?}" --config /keys/client.toml
        # The keys stay in their Secret.
        ln -sf /keys/{cluster.key,secrets.key} new/
        sync -f new && mv new replacement
    fi
fi

if [ -e founder ]; then
    exec ashlar namenode --config "/keys/node-nn$number.toml" --set namenode.dir=/data/founder "$@"
fi
exec ashlar namenode --config replacement/node-*.toml "$@"
