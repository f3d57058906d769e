#!/usr/bin/env bash
# node.sh DIRECTORY COMMAND...: runs a command in the namespaces and control groups of a new Kubernetes node, whose files are in DIRECTORY.
# All its processes end with the command, and no setting of the machine changes. It needs root and version 1 of the control groups.
set -euo pipefail

controllers=(cpu cpuacct cpuset memory devices freezer blkio pids)

# Prints the directory of this process's group in each hierarchy.
own_groups() {
    local names path
    while IFS=: read -r _ names path; do
        [ -z "$names" ] || echo "/sys/fs/cgroup/${names#name=}${path%/}"
    done </proc/self/cgroup
}

# After an interruption the node still runs. Its processes end with the first one, and leave their groups a little later.
remove_groups() {
    local group tries=0
    for group in "${groups[@]}"; do
        while [ -e "$group" ] && ! find "$group" -depth -type d -delete 2>/dev/null && [ $((tries++)) -lt 100 ]; do
            xargs --no-run-if-empty kill -KILL <"$group/cgroup.procs" 2>/dev/null || true
            sleep 0.1
        done
    done
}

set_up_namespaces() {
    local name setting address
    hostname node1
    mount -t sysfs sysfs /sys
    mount -t tmpfs groups /sys/fs/cgroup
    while IFS=: read -r _ name _; do
        [ -n "$name" ] || continue
        mkdir "/sys/fs/cgroup/${name#name=}"
        mount -t cgroup -o "${name/#name=/none,name=}" cgroup "/sys/fs/cgroup/${name#name=}"
    done </proc/self/cgroup
    mount -t tmpfs run /run
    for name in lib log; do mkdir "$1/$name" && mount --bind "$1/$name" "/var/$name"; done
    # The kubelet insists on these values, which apply to the whole machine, so it reads them from ordinary files.
    for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1,keys/root_max{keys=1000000,bytes=25000000}}; do
        name=${setting%=*}
        echo "${setting#*=}" >"/run/${name##*/}"
        mount --bind -o ro "/run/${name##*/}" "/proc/sys/$name"
    done
    mount --make-rshared /
    # Without kube-proxy, the API server and DNS listen on the addresses of their Services.
    ip link add eth0 type veth peer name eth1
    for name in lo eth0 eth1; do ip link set $name up; done
    for address in 10.99.0.1 10.96.0.1 10.96.0.10; do ip address add $address/32 dev eth0; done
}

if [ $$ = 1 ]; then
    set_up_namespaces "$1"
    # The shell stays as the first process, which must collect the orphans of containers.
    "${@:2}"
    exit
fi

mapfile -t parents < <(own_groups)
for name in "${controllers[@]}"; do grep -qw "$name" /proc/self/cgroup || { echo "the control group $name is missing" >&2 && exit 1; }; done
groups=("${parents[@]/%//ashlar-node-$$}")
trap remove_groups EXIT
for group in "${groups[@]}"; do
    mkdir "$group"
    for name in cpuset.cpus cpuset.mems; do [ ! -e "$group/$name" ] || cat "$group/../$name" >"$group/$name"; done
    # The whole node would otherwise get the share of one thread.
    [ ! -e "$group/cpu.shares" ] || echo 8192 >"$group/cpu.shares"
done
(
    for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
    exec unshare --cgroup --net --mount --pid --uts --ipc --fork --kill-child --mount-proc "$0" "$@"
)
