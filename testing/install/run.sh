#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: tests a way to install: packages, containers, chart or csi. ASHLAR names the binary, and
# `scripts/tools.sh packaging` installs the tools.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
suite="installation suite ${1:?SUITE is missing}"
[ -n "${ASHLAR_ISOLATED:-}" ] || skip "$suite" "it needs root, and the namespaces of scripts/isolate.sh"
case $1 in
packages) need_tool debian/etc/debian_version packaging "$suite" ;;
csi) need_tool bin/csi-sanity packaging "$suite" ;;
*) need_tool debian/etc/debian_version packaging "$suite" && need_tool kubernetes/bin/helm packaging "$suite" ;;
esac
chmod 0755 "$dir"
# The mounts and the names of network namespaces end with the inner namespace.
ASHLAR=$ashlar ASHLAR_TEST_PACKAGE=1 PATH=$tools/kubernetes/bin:$tools/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench \
    unshare --mount sh -c 'mount -t tmpfs run /run && exec "$@"' - \
    /usr/bin/python3 -m pytest -q -p no:cacheprovider -p pytest_skips --basetemp "$dir/pytest" "testing/install/test_$1.py" "${@:2}"
