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
                "${PREFIX:=ashlar}-cluster, $PREFIX-gateway, $PREFIX-csi and $PREFIX-tls, and install again" >&2
        reported=$reason
        [ -n "${WAIT_FOR_OPERATOR:-}" ] || exit 1
        sleep 2
    done
fi

if [ -e founder ]; then
    exec ashlar namenode --config "/keys/node-nn$number.toml" --set namenode.dir=/data/founder "$@"
fi
exec ashlar namenode --config replacement/node-*.toml "$@"
