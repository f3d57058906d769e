#!/usr/bin/env bash
# Waits for a new cluster, withdraws the identities of its founders, and creates the keys of its gateways and of the CSI controller.
set -euo pipefail
# shellcheck source=packaging/helm/ashlar/scripts/api.sh
. /scripts/api.sh
cd "$(mktemp -d)"

# A second empty volume with a founder's identity would vote as a member that has forgotten its log. A healthy cluster has all its founders.
founders=$(api "$(secrets)/${PREFIX:?}-cluster" --fail | jq '.data | with_entries(select(.key | startswith("founder-")) | .value = null)')
if [ "$founders" != '{}' ]; then
    ashlar admin wait --timeout 1h
    api "$(secrets)/$PREFIX-cluster" --fail --request PATCH --header 'Content-Type: application/merge-patch+json' \
        --data-binary "{\"data\": $founders}" --output /dev/null
fi

if ! has_secret "$PREFIX-csi"; then
    ashlar admin key create --user 0 --client-file client.toml >/dev/null
    create_secret "$PREFIX-csi" client.toml
    rm client.toml
fi
if ! has_secret "$PREFIX-gateway"; then
    ashlar admin key create --user 0 --acts-for all --client-file client.toml >/dev/null
    create_secret "$PREFIX-gateway" client.toml /keys/{secrets.key,hdfs.key}
fi
