#!/usr/bin/env bash
# create-keys.sh NAMENODE_HOST...: creates the Secrets with the identity of a new cluster and with its certificate, unless they exist.
set -euo pipefail
# shellcheck source=packaging/helm/ashlar/scripts/api.sh
. /scripts/api.sh
cd "$(mktemp -d)"

if ! has_secret "${PREFIX:?}-cluster"; then
    ashlar init cluster "${@/#/--namenode-at=}" --keys >/dev/null
    # Commands would otherwise act as the user of their container.
    printf '\n[client.user]\nuid = 0\ngid = 0\n' >>cluster/client.toml
    for number in $(seq $#); do cp "cluster/nn$number/nn$number/identity.toml" "founder-$number.toml"; done
    create_secret "$PREFIX-cluster" cluster/{client.toml,cluster.key,secrets.key,hdfs.key} cluster/nn*/node-nn*.toml founder-*.toml
fi

if [ -n "${TLS_NAMES:-}" ] && ! has_secret "$PREFIX-tls"; then
    request=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650)
    "${request[@]}" -subj "/CN=$PREFIX authority" -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.crt
    "${request[@]}" -subj "/CN=$PREFIX" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext "subjectAltName=$TLS_NAMES" \
        -keyout tls.key -out tls.crt
    create_secret "$PREFIX-tls" ca.crt tls.crt tls.key
fi
