#!/usr/bin/env bash
# run.sh [TARGET]...: searches with libFuzzer for inputs that break a rule; without arguments, all targets share the time.
# FUZZ_SECONDS is how long it takes, an hour by default. Interesting inputs are kept in ~/.cache/ashlar/fuzz for the next run.
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ $# = 0 ]; then
    mapfile -t targets < <(ls testing/fuzz/seeds)
    set -- "${targets[@]}"
fi
export KEPT=$HOME/.cache/ashlar/fuzz
jobs=$(nproc)
export EACH=$((${FUZZ_SECONDS:-3600} * (jobs < $# ? jobs : $#) / $#))

# The counters that libFuzzer reads. A target triple keeps them out of build scripts, and a directory of its own keeps what is
# compiled so out of other builds.
host=$(rustc -vV | sed -n 's/^host: //p')
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$HOME/.cache/ashlar/target}/fuzz
RUSTFLAGS="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
-Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1" \
    CARGO_PROFILE_DEV_OPT_LEVEL=1 \
    cargo build --locked -p fuzz --features libfuzzer --target "$host"
export PROGRAM=$CARGO_TARGET_DIR/$host/debug/fuzz

search() {
    mkdir -p "$KEPT/$1"
    if FUZZ_TARGET=$1 "$PROGRAM" -max_total_time="$EACH" -timeout=10 -rss_limit_mb=2048 -max_len=8192 -print_final_stats=1 \
        -artifact_prefix="$KEPT/$1." "$KEPT/$1" "testing/fuzz/seeds/$1" 2>"$KEPT/$1.log"; then
        echo "$1: $(sed -n 's/^stat::number_of_executed_units: *//p' "$KEPT/$1.log") inputs, no fault"
    else
        echo "$1: FAULT"
        grep -vE '^(#|INFO|NEW_FUNC)' "$KEPT/$1.log" | tail -n 30
        return 1
    fi
}
export -f search
printf '%s\n' "$@" | xargs -P "$jobs" -I{} bash -c 'search {}'
