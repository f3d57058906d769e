#!/usr/bin/env bash
# namenode.sh [ARGUMENT...]: prepares the volume, and runs the namenode. While the operator must decide, the container waits, so that a
# backup can be restored in it.
set -euo pipefail
number=$((${POD_NAME##*-} + 1))
cd /data
trap 'exit 1' TERM

prepare() { ashlar prepare namenode "$PWD" --position $number --founder "/keys/founder-$number.toml" --listen "${ADDRESS:?}"; }

# An image of version 0.3.0 lacks the command.
if { [ ! -e founder ] && [ ! -e replacement ]; } || ashlar prepare --help >/dev/null 2>&1; then
    reported=
    until reason=$(prepare 2>&1); do
        [ $? = 3 ] || { echo "$reason" >&2 && exit 1; }
        [ "$reason" = "$reported" ] ||
            echo "$reason"$'\n'"to give up the cluster with all its data and found a new one: uninstall, delete the claims and the Secrets" \
                "${PREFIX:=ashlar}-cluster, $PREFIX-gateway, $PREFIX-csi, $PREFIX-client and $PREFIX-tls, and install again" >&2
        reported=$reason
        [ -n "${WAIT_FOR_OPERATOR:-}" ] || exit 1
        sleep 2
    done
fi

if [ -e founder ]; then
    config=/keys/node-nn$number.toml
    set -- --set namenode.dir=/data/founder "$@"
else
    config=$(echo /data/replacement/node-*.toml)
fi

# `--set` cannot add tables, so the namenode gets an edited copy of its file. Links keep the relative paths in it valid. The file of a
# replacement has the tables that the cluster had when it joined, which the chart's values replace.
inherited='^(oidc|directory|encryption) = '
if [ -e /sign-on/namenode.toml ] || grep -qE "$inherited" "$config"; then
    copy=/run/ashlar/config
    rm -rf $copy
    mkdir -m 0700 $copy
    ln -s "${config%/*}"/* $copy
    (umask 077 && grep -vE "$inherited" "$config" >$copy/with-sign-on.toml)
    config=$copy/with-sign-on.toml
    for tables in /sign-on/namenode.toml /run/ashlar/kubernetes.toml; do [ ! -e $tables ] || cat $tables >>$config; done
fi
exec ashlar namenode --config "$config" "$@"
