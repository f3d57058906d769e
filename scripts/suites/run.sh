# shellcheck shell=bash
# shellcheck disable=SC2154 # variables of scripts/test.sh and of the other files that it sources
# Prepares and runs the suites of .config/suites.toml. Sourced by scripts/test.sh, after steps.sh, checks.sh and nextest.sh.

# No optional suite starts that would end later than this many seconds after the start of the run. Empty means no limit.
time_limit=
started_at=$EPOCHSECONDS
declare -A suite built

suites() { python3 -B scripts/suites/schedule.py "$@"; }

# load_suite NAME: fills $suite.
load_suite() {
    local fields
    fields=$(suites describe "$1")
    eval "suite=($fields)"
}

# Prints the first need of $suite that this machine does not meet.
unmet_need() {
    if [[ ${suite[needs]} = *root* ]] && [ "$(id -u)" -ne 0 ]; then
        echo root
    elif [[ ${suite[needs]} = *cgroup-v1* ]] && ! grep -qw cpuset /proc/self/cgroup; then
        echo "version 1 of the control groups"
    fi
}

# is_postponed NAME SECONDS: returns whether $suite must wait for the next run, because that much time is not left.
is_postponed() {
    [ -n "$time_limit" ] && ((!suite[required] && SECONDS + $2 > time_limit)) || return 1
    note "Left out for lack of time, and first in the next run: $1"
}

# build PROGRAM...: builds each of `tests`, `binary`, `wheel`, `release` or the commit of a release, once in a run.
build() {
    local name
    for name in "$@"; do
        [ "$name" != release ] || name=${ASHLAR_TEST_RELEASE:-$(<integration-tests/released/NEWEST)}
        [ -z "${built[$name]:-}" ] || continue
        built[$name]=1
        case $name in
        tests) stage "build tests" build_tests ;;
        binary) stage "build binary" scripts/binary.sh ;;
        wheel) stage "build wheel" scripts/wheel.sh "$CARGO_TARGET_DIR/tested/wheel" ;;
        *) stage "build release $name" scripts/released.sh "$name" ;;
        esac
    done
}

# prepare_suites NAME...: installs and builds what the suites need. Sets $prepared to those that this machine can run in the remaining time.
# shellcheck disable=SC2086 # lists of words
prepare_suites() {
    local name need planned=0
    prepared=()
    for name in "$@"; do
        load_suite "$name"
        need=$(unmet_need)
        if [ -n "$need" ]; then
            record_skips <<<"SKIPPED: suite $name: it needs $need"
        elif ! is_postponed "$name" $((planned + suite[cost])); then
            [ -z "${suite[tools]}" ] || stage "tools of $name" scripts/tools.sh ${suite[tools]}
            [ -z "${suite[tests]}" ] || build tests binary ${suite[builds]}
            planned=$((planned + suite[cost]))
            prepared+=("$name")
        fi
    done
}

# run_suite NAME THREADS: runs $suite. It counts as passed only if it skipped nothing.
run_suite() {
    if [ -n "${suite[check]}" ]; then
        step "suite $1" "check_${suite[check]}"
    else
        ASHLAR_TEST_ROUND=${ASHLAR_TEST_ROUND:-${suite[round]}} step "suite $1" run_tests "$1" "$2" --filterset "${suite[tests]}"
    fi
    ((step_status || step_skips)) || suites passed "$1" "${suite[digest]}" "$started_at"
}

# run_suites NAME...: runs two suites at a time, because many have a single test. All builds come first: a compiler would starve a cluster.
run_suites() {
    local name alone
    prepare_suites "$@"
    for name in "${prepared[@]}"; do
        load_suite "$name"
        alone=$((suite[alone] || ${#prepared[@]} == 1))
        join_steps $((alone ? 0 : 1))
        if is_postponed "$name" "${suite[seconds]}"; then
            continue
        elif ((alone)); then
            run_suite "$name" "$test_threads"
        else
            start_steps run_suite "$name" $(((test_threads + 1) / 2))
        fi
    done
    join_steps 0
}

run_due_suites() {
    local due names others
    due=$(suites due)
    printf '\n== the suites of this run\n%s\n' "$due"
    mapfile -t names < <(cut -d' ' -f1 <<<"$due")
    others=$(suites names | grep -vxF "${names[@]/#/--regexp=}" | xargs) || true
    [ -z "$others" ] || note "Left out, because they are not due: $others"
    suites selected "${names[@]}"
    run_suites "${names[@]}"
}
