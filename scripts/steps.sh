# shellcheck shell=bash
# Sourced by scripts that run a list of checks. A failed step does not stop the later ones.

step_rows=()
steps_failed=0

# step NAME COMMAND...: runs and times a command. Sets $step_status to its exit code.
step() {
    local begun=$SECONDS result=ok
    printf '\n== %s (at %s s)\n' "$1" "$SECONDS"
    # In a condition, bash would ignore `set -e` within the command.
    set +e
    (
        set -e
        "${@:2}"
    )
    step_status=$?
    set -e
    if [ "$step_status" -ne 0 ]; then result=FAILED steps_failed=1; fi
    step_rows+=("$(printf '%-36s %7s  %s' "$1" "$((SECONDS - begun))" "$result")")
}

# Prints the table of steps, and fails if any of them failed.
finish_steps() {
    printf '\n%-36s %7s  %s\n' step seconds result
    printf '%s\n' "${step_rows[@]}"
    printf '%-36s %7s  %s\n' total "$SECONDS" "$([ "$steps_failed" -eq 0 ] && echo ok || echo FAILED)"
    return "$steps_failed"
}
