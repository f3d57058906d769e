#!/usr/bin/env bash
# Holds a mount against fsx, which makes random changes of a file in every way that there is and knows what it must hold.
# ASHLAR names the binary. Runs consecutive seeds from ASHLAR_TEST_SEED on: three, or as many as start within ASHLAR_FSX_SECONDS; with
# ASHLAR_FSX_SEED, that one alone.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/mounted.sh

may_mount fsx
need_tool bin/fsx mount fsx
start_mounted --namenodes 1 --datanodes 2

# Short files live with their inode, longer ones in blocks: both, with the operations that this kernel has for us.
for length in 12000 262144 4000000; do
    cat >"$dir/fsx-$length.toml" <<TOML
flen = $length
[opsize]
# To reserve nothing is an error everywhere.
min = 1
max = $((length / 4 < 65536 ? length / 4 : 65536))
[weights]
close_open = 1
invalidate = 1
mapread = 10
mapwrite = 10
read = 10
write = 10
truncate = 5
fsync = 2
fdatasync = 2
posix_fallocate = 3
punch_hole = 3
sendfile = 3
posix_fadvise = 2
copy_file_range = 3
TOML
done

mkdir "$dir/found"
runs=0
# run SEED LENGTH COUNT
run() {
    "$tools/bin/fsx" -f "$dir/fsx-$2.toml" -S "$1" -N "$3" -P "$dir/found" "$point/fsx-$2" >"$dir/report" 2>&1 || {
        tail -n 60 "$dir/report"
        echo "fsx found a difference: ASHLAR_FSX_SEED=$1 testing/mount/fsx.sh, with files of up to $2 bytes"
        exit 1
    }
    rm -f "$point/fsx-$2"
    runs=$((runs + 1))
}
first=${ASHLAR_FSX_SEED:-${ASHLAR_TEST_SEED:-1}}
started=$SECONDS
for ((seed = first; ; seed++)); do
    echo "ASHLAR_FSX_SEED=$seed"
    run "$seed" 12000 1500
    run "$seed" 262144 1500
    run "$seed" 4000000 500
    [ -z "${ASHLAR_FSX_SEED:-}" ] || break
    if [ -n "${ASHLAR_FSX_SECONDS:-}" ]; then
        ((SECONDS - started < ASHLAR_FSX_SECONDS)) || break
    else
        ((seed + 1 - first < 3)) || break
    fi
done
finish_mounted
echo "fsx: no difference in $runs runs (${SECONDS}s)"
