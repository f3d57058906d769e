#!/usr/bin/env bash
# run.sh [PYTEST_ARGUMENT...] | benchmark [OPTION...]: tests or measures the NFS and SMB servers of docs/exports.md. ASHLAR names the binary,
# ASHLAR_EXPORTS_NAMES is the size of the large directories, and `scripts/tools.sh exports` installs the servers and clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
# The servers listen on their usual ports of all addresses.
[[ -n ${ASHLAR_ISOLATED:-} && -e /dev/fuse ]] || skip "NFS and SMB" "it needs root, /dev/fuse, and the namespaces of scripts/isolate.sh"
for tool in file-server/usr/bin/smbtorture exports/bin/pytest; do need_tool $tool exports "NFS and SMB"; done
if [ "${1:-}" = benchmark ]; then
    arguments=(testing/exports/export_rates.py "$dir" "${@:2}")
else
    arguments=(-m pytest -q -p no:cacheprovider -p pytest_skips --basetemp "$dir/pytest" testing/exports "$@")
fi
umask 022
# The mounts end with the inner namespace.
ASHLAR=$ashlar PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench:testing/install \
    unshare --mount sh -c 'mount -t tmpfs run /run && exec "$@"' - "$tools/exports/bin/python" "${arguments[@]}"
