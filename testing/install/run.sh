#!/usr/bin/env bash
# run.sh SUITE [PYTEST_ARGUMENT...]: tests a way to install: packages, dist, arm64, guide, containers, chart, csi, csi_mounts, or kubelet and its variants.
# ASHLAR names the binary, and `scripts/tools.sh packaging` installs the tools; dist also needs `actionlint`, `python` and `toolchain`.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
suite="installation suite ${1:?SUITE is missing}"
[ -n "${ASHLAR_ISOLATED:-}" ] || skip "$suite" "it needs root, and the namespaces of scripts/isolate.sh"
# The mounts and the names of network namespaces end with the inner namespace.
# shellcheck disable=SC2016
launcher=(unshare --mount sh -c 'mount -t tmpfs run /run && exec "$@"' -)
case $1 in
kubelet*)
    grep -qw cpuset /proc/self/cgroup || skip "$suite" "it needs version 1 of the control groups"
    for tool in debian/etc/debian_version kubernetes/bin/kubelet coredns/bin/coredns containerd/usr/bin/ctr csi-sidecars/bin/csi-provisioner; do
        need_tool $tool packaging "$suite"
    done
    launcher=(testing/install/node.sh "$dir")
    ;;
packages | dist | guide) need_tool debian/etc/debian_version packaging "$suite" ;;
arm64) need_tool python-arm64/bin/python3 python_arm64 "$suite" ;;
csi*) need_tool bin/csi-sanity packaging "$suite" ;;
*) need_tool debian/etc/debian_version packaging "$suite" && need_tool kubernetes/bin/helm packaging "$suite" ;;
esac
ASHLAR_TEST_PACKAGE=1 PATH=$tools/kubernetes/bin:$tools/bin:$PATH run_pytest /usr/bin/python3 "testing/install/test_$1.py" "${@:2}"
