#!/usr/bin/env bash
# test.sh gate|ci|all|quick|TIER|suites NAME...: runs the checks and tests of `make test`, `.ci/run`, `make test-all`, `make quick`,
# `make test-TIER` or `make test-suites`, and ends with the times of its steps and with what it left out.
set -euo pipefail
cd "$(dirname "$0")/.."
# Before env.sh, which derives the seed of the property tests from it.
[ "${1:-}" != all ] || export ASHLAR_TEST_SEED=${ASHLAR_TEST_SEED:-$((2 + SRANDOM % 1000000))}
. scripts/env.sh
. scripts/steps.sh
. scripts/checks.sh
. scripts/nextest.sh
. scripts/suites/run.sh

# Cargo unifies features over the selected packages, so another selection would compile many dependencies again.
workspace=(--workspace --locked)
# Many tests wait half of the time.
test_threads=${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}

# The stages without clusters of processes, cheapest first.
run_quick() {
    stage "tools" scripts/tools.sh lint deny nextest "$@"
    step "format" check_format
    step "shell, Python, JavaScript" scripts/lint.sh
    step "selection of suites" check_suite_selection
    step "planted faults apply" check_planted_faults
    stage "licences, sources, banned crates" check_dependencies
    stage "clippy" check_clippy
    build tests
    stage "unit tests" run_tests unit "$test_threads" --profile quick
}

run_gate() {
    local slow
    # All tools at the start, where sudo can ask for a password before the user has left.
    run_quick cluster
    build binary
    stage "cluster simulation" check_cluster_simulation
    slow=$(suites filter)
    stage "clusters" run_tests clusters "$test_threads" --profile quick --ignore-default-filter --filterset "not (default() | $slow)"
}

# run_tier TIER: a profile of .config/nextest.toml.
run_tier() {
    stage "tools" scripts/tools.sh nextest cluster
    build tests binary
    mapfile -t names < <(suites names | grep -E "^$1(-|$)")
    prepare_suites "${names[@]}"
    step "tests" run_tests "$1" "$test_threads" --profile "$1"
}

case ${1:-} in
quick) run_quick ;;
gate)
    run_gate
    note "The slow suites did not run; \`make test-all\` adds them."
    ;;
due)
    time_limit=${2:?SECONDS is missing}
    run_due_suites
    ;;
all)
    note "The seed of this run: ASHLAR_TEST_SEED=$ASHLAR_TEST_SEED"
    run_gate
    mapfile -t names < <(suites names)
    run_suites "${names[@]}"
    ;;
suites)
    stage "tools" scripts/tools.sh nextest cluster
    load_suite "${2:-}"
    run_suites "${@:2}"
    ;;
cli | cluster | encryption | exports | hdfs | install | interfaces | mount | nbd | python | s3 | sign-on | web) run_tier "$1" ;;
library | upgrade)
    run_suites api
    run_tier "$1"
    ;;
*)
    echo "usage: $0 quick | gate | all | due SECONDS | suites NAME... | TIER; \`make help\` lists the tiers" >&2
    exit 2
    ;;
esac
finish_steps
