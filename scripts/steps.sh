# shellcheck shell=bash
# Sourced by scripts that run a list of checks. A failed step does not stop the later ones.
#
# A test or a check that cannot run on this machine prints a line "SKIPPED: WHAT: REASON", in any language. The summary repeats these
# lines, and with CI=true any of them fails the run.

# Files instead of variables, because steps also run in the background.
steps_directory=$(mktemp -d)
touch "$steps_directory"/{rows,skips}
trap 'rm -rf "$steps_directory"' EXIT
trap 'wait; exit 130' INT

# Keeps the lines of the standard input that report a skip.
record_skips() { grep --text --only-matching --line-buffered 'SKIPPED: .*' >>"$steps_directory/skips" || true; }

format_row() { printf '%-36s %7s  %s\n' "$@"; }

# step NAME COMMAND...: runs and times a command. Sets $step_status to its exit code.
step() {
    local begun=$SECONDS result=ok output
    output=$(mktemp -p "$steps_directory")
    printf '\n== %s (at %s s)\n' "$1" "$SECONDS"
    # In a condition, bash would ignore `set -e` within the command.
    set +e
    (
        set -e
        "${@:2}"
    ) 2>&1 | tee --ignore-interrupts "$output"
    step_status=${PIPESTATUS[0]}
    set -e
    record_skips <"$output"
    if [ "$step_status" -ne 0 ]; then
        result=FAILED
        echo "== $1 FAILED"
    fi
    format_row "$1" "$((SECONDS - begun))" "$result" >>"$steps_directory/rows"
}

# start_steps FUNCTION [ARGUMENT...]: runs a function that consists of steps in the background, until join_steps.
start_steps() {
    (
        # Background commands would ignore Ctrl-C.
        trap 'exit 130' INT
        "$@"
    ) &
    background_steps=$!
}

# Waits for the function of start_steps, and sets $step_status to its exit code.
join_steps() {
    step_status=0
    wait "$background_steps" || step_status=$?
    # It may have been killed in the middle of a step.
    [ "$step_status" -eq 0 ] || format_row "steps in the background" "" FAILED >>"$steps_directory/rows"
}

# Prints the table of steps and what they skipped, and fails if any of them failed.
finish_steps() {
    local result=ok
    if [ "${CI:-}" = true ] && [ -s "$steps_directory/skips" ]; then
        format_row "nothing is skipped in CI" "" FAILED >>"$steps_directory/rows"
    fi
    if grep --quiet 'FAILED$' "$steps_directory/rows"; then result=FAILED; fi
    echo
    format_row step seconds result
    cat "$steps_directory/rows"
    format_row total "$SECONDS" "$result"
    echo
    if [ -s "$steps_directory/skips" ]; then sort --unique "$steps_directory/skips"; else echo "Nothing was skipped."; fi
    [ "$result" = ok ]
}
