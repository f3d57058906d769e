# shellcheck shell=bash
# Sourced by scripts that try the mount with other programs: a cluster of its own, mounted on $point. See cluster.sh, which it
# sources. $mounted is the process of the mount. ASHLAR_MOUNT_DURABILITY is its mode: close or fsync.

. scripts/cluster.sh
point=$dir/mount
mounted=
take_away() {
    [ -z "$mounted" ] || { kill "$mounted" && wait "$mounted"; } 2>/dev/null || true
    umount --lazy "$point" 2>/dev/null || true
    end_all
}
trap take_away EXIT

# may_mount WHAT: skips it where it cannot be done.
may_mount() {
    [ -e /dev/fuse ] || skip "$1" "there is no /dev/fuse"
    [ "$(id -u)" -eq 0 ] || skip "$1" "only root may mount without fusermount3, and become other users"
}

# until_gone PID..: waits until the processes, which were killed, are no more.
until_gone() {
    local pid
    for pid in "$@"; do
        for _ in $(seq 1800); do
            kill -0 "$pid" 2>/dev/null || continue 2
            sleep 0.1
        done
        echo "the process $pid does not end:" >&2
        ps -o pid,stat,wchan:30,args -p "$pid" >&2
        exit 1
    done
}

# start_mounted [ARGUMENTS OF quickstart]: users other than root may use it.
start_mounted() {
    mkdir "$point"
    start_cluster "$@"
    mount_again
    # Users other than root walk through these.
    chmod 0755 "$dir" "$point"
}

# mount_again: after finish_mounted, or in place of a daemon that was killed.
mount_again() {
    "$ashlar" mount "$point" --foreground -o "allow_other,durability=${ASHLAR_MOUNT_DURABILITY:-close}" \
        --log-file "$dir/mount.log" >"$dir/mount.out" 2>&1 &
    mounted=$!
    until_line 'mounted on' "$dir/mount.out" "$mounted"
}

# In order: what is dirty is written, and the cluster has it all.
finish_mounted() {
    kill "$mounted"
    wait "$mounted" || { echo "the mount could not write everything:"; cat "$dir/mount.out" "$dir/mount.log"; exit 1; }
    mounted=
    if grep -E 'ERROR|panicked' "$dir/mount.log"; then exit 1; fi
}
