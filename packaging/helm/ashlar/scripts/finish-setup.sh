#!/usr/bin/env bash
# Waits for a new cluster, withdraws the identities of its founders, creates the keys of its gateways and of the CSI controller,
# trusts the subjects of the chart's values, and applies their declarations.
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

if [ -z "${CSI_USES_TOKENS:-}" ] && ! has_secret "$PREFIX-csi"; then
    ashlar admin key create --user 0 --client-file client.toml >/dev/null
    create_secret "$PREFIX-csi" client.toml
    rm client.toml
fi
if ! has_secret "$PREFIX-gateway"; then
    ashlar admin key create --user 0 --acts-for all --client-file client.toml >/dev/null
    create_secret "$PREFIX-gateway" client.toml /keys/{secrets.key,hdfs.key}
fi

# trust ENTRY: applies an entry of signOn.trust, given as JSON.
trust() {
    local user uid existing options
    user=$(jq --raw-output .user <<<"$1")
    uid=$(jq --raw-output '.uid // empty' <<<"$1")
    if [ -z "$uid" ]; then
        :
    elif existing=$(ashlar admin user show --json "$user" 2>/dev/null | jq .uid); then
        [ "$existing" = "$uid" ] || { echo "the user $user has uid $existing, but the chart's values state $uid" >&2 && exit 1; }
    else
        mapfile -t options < <(jq --raw-output '"--gid=\(.gid // .uid)", "--groups=\(.groups[]?)"' <<<"$1")
        ashlar admin user add "$user" "--uid=$uid" "${options[@]}"
    fi
    mapfile -t options < <(jq --raw-output '"--provider=\(.provider // "kubernetes")", "--subject=\(.subject)"' <<<"$1")
    ashlar admin user trust "$user" "${options[@]}"
}

mapfile -t entries < <(jq --compact-output '.[]' <<<"${TRUST:-[]}")
for entry in "${entries[@]}"; do trust "$entry"; done

# It is created after the trust, because the pods of the CSI driver start as soon as it exists.
if [ -n "${CLIENT_SECRET:-}" ] && ! has_secret "$CLIENT_SECRET"; then
    { grep -E '^(cluster|namenodes|cluster_key) = ' /keys/client.toml && printf '\n[credentials]\ntoken_file = "token"\n'; } >client.toml
    create_secret "$CLIENT_SECRET" client.toml
fi

# This comes last, so that a mistake in the declarations keeps no pod from starting.
[ -z "${APPLY_DIGEST:-}" ] || ashlar admin apply /apply/site.toml
