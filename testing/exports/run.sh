#!/usr/bin/env bash
# run.sh [kernel] [PYTEST_ARGUMENT...] | benchmark [OPTION...]: tests or measures the NFS and SMB servers of docs/exports.md; `kernel` tests
# them with the clients of Linux. ASHLAR names the binary, ASHLAR_EXPORTS_NAMES is the size of the large directories, and
# `scripts/tools.sh exports kernel_clients` installs the servers and clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
# The servers listen on their usual ports of all addresses.
[[ -n ${ASHLAR_ISOLATED:-} && -e /dev/fuse ]] || skip "NFS and SMB" "it needs root, /dev/fuse, and the namespaces of scripts/isolate.sh"
for tool in file-server/usr/bin/smbtorture exports/bin/pytest; do need_tool $tool exports "NFS and SMB"; done
umask 022
# The mounts end with the inner namespace.
launcher=(unshare --mount sh -c 'mount -t tmpfs run /run && exec "$@"' -)
if [ "${1:-}" = benchmark ]; then
    with_harness "$tools/exports/bin/python" testing/exports/export_rates.py "$dir" "${@:2}"
elif [ "${1:-}" = kernel ]; then
    need_tool user-mode-linux/usr/bin/linux.uml kernel_clients "the NFS and SMB clients of Linux"
    [ -e /dev/net/tun ] || skip "the NFS and SMB clients of Linux" "they need /dev/net/tun"
    run_pytest "$tools/exports/bin/python" testing/exports/test_kernel_clients.py "${@:2}"
else
    run_pytest "$tools/exports/bin/python" testing/exports --ignore testing/exports/test_kernel_clients.py "$@"
fi
