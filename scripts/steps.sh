# shellcheck shell=bash
# Sourced by scripts that run a list of checks. A failed step does not stop the later ones, but a failed stage does.
#
# A test or a check that cannot run on this machine prints a line "SKIPPED: WHAT: REASON", in any language. The summary repeats these
# lines, and with CI=true any of them fails the run.

# Files instead of variables, because steps also run in the background.
steps_directory=$(mktemp -d)
touch "$steps_directory"/{rows,skips,notes,counts,processor}
trap 'rm -rf "$steps_directory"' EXIT
trap 'wait; exit 130' INT
background_steps=()

# Prints the lines of the standard input that report a skip.
find_skips() { grep --text --only-matching 'SKIPPED: .*' || true; }

record_skips() { find_skips >>"$steps_directory/skips"; }

# note TEXT: adds a text to the summary.
note() { echo "$1" >>"$steps_directory/notes"; }

# Adds the numbers of tests, failures and errors on the standard input to the summary.
count_tests() { cat >>"$steps_directory/counts"; }

format_row() { printf '%-40s %7s %9s  %s\n' "$@"; }

add_row() { format_row "$@" >>"$steps_directory/rows"; }

has_failed() { grep --quiet 'FAILED$' "$steps_directory/rows"; }

# processor_seconds FILE: adds up lines with the times in user mode and in the kernel.
processor_seconds() { awk '{ sum += $1 + $2 } END { print sum + 0 }' "$1"; }

# step NAME COMMAND...: runs and times a command. Sets $step_status to its exit code, and $step_skips to the number of its skips.
step() {
    local begun=$SECONDS result=ok output TIMEFORMAT='%0U %0S'
    output=$(mktemp -p "$steps_directory")
    printf '\n== %s (at %s s)\n' "$1" "$SECONDS"
    # In a condition, bash would ignore `set -e` within the command.
    set +e
    { time { (
        set -e
        "${@:2}"
    ) 2>&1; }; } 2>"$output.time" | tee --ignore-interrupts "$output"
    step_status=${PIPESTATUS[0]}
    set -e
    record_skips <"$output"
    step_skips=$(find_skips <"$output" | wc -l)
    [ "$step_skips" -eq 0 ] || result="ok, with skips"
    if [ "$step_status" -ne 0 ]; then
        result=FAILED
        echo "== $1 FAILED"
    fi
    cat "$output.time" >>"$steps_directory/processor"
    add_row "$1" "$((SECONDS - begun))" "$(processor_seconds "$output.time")" "$result"
}

# stage NAME COMMAND...: runs a step, and ends the run if it or an earlier one has failed.
stage() {
    step "$@"
    has_failed || return 0
    note "The steps after \"$1\" did not run."
    finish_steps || exit
}

# start_steps FUNCTION [ARGUMENT...]: runs a function that consists of steps in the background, until join_steps.
start_steps() {
    (
        # Background commands would ignore Ctrl-C.
        trap 'exit 130' INT
        "$@"
    ) &
    background_steps+=($!)
}

# join_steps COUNT: waits until at most that many functions of start_steps run.
join_steps() {
    local process
    # `wait -n` misses a process that has ended already, so the exit codes are collected separately.
    while [ "$(jobs -pr | wc -l)" -gt "$1" ]; do wait -n || true; done
    [ "$1" -eq 0 ] || return 0
    for process in "${background_steps[@]}"; do
        # It may have been killed in the middle of a step.
        wait "$process" || add_row "steps in the background" "" "" FAILED
    done
    background_steps=()
}

# Prints the table of steps and what they skipped, and fails if any of them failed.
finish_steps() {
    local result=ok
    if [ "${CI:-}" = true ] && [ -s "$steps_directory/skips" ]; then add_row "nothing is skipped in CI" "" "" FAILED; fi
    if has_failed; then result=FAILED; fi
    echo
    if [ -s "$steps_directory/skips" ]; then sort --unique "$steps_directory/skips"; else echo "Nothing was skipped."; fi
    cat "$steps_directory/notes"
    echo
    format_row step seconds processor result
    cat "$steps_directory/rows"
    format_row total "$SECONDS" "$(processor_seconds "$steps_directory/processor")" "$result"
    awk '{ all += $1; failed += $2 + $3 } END { if (NR) print "\n" all - failed " passed, " failed " failed" }' "$steps_directory/counts"
    [ "$result" = ok ]
}
