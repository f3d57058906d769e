#!/usr/bin/env bash
# restore.sh <BACKUP: restores the metadata on the empty volume of this pod, whose namenode then starts.
set -euo pipefail
cd /data

if [ -e founder ] || [ -e replacement ]; then
    echo "this volume has a namenode already; a restore is for a cluster that has lost all of them" >&2
    exit 1
fi
rm -rf restoring
# The remaining lines are advice for a namenode outside Kubernetes.
ashlar restore --config "/keys/node-nn$((${POD_NAME##*-} + 1)).toml" --set namenode.dir=/data/restoring \
    --set "namenode.advertise=${ADDRESS:?}" - | sed '/^start it/,$d'
mv restoring founder
sync -f founder
