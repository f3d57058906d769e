# shellcheck shell=bash
# shellcheck disable=SC2154 # variables of scripts/test.sh and of the other files that it sources
# Builds the tests, runs a selection of them, and reads the report. Sourced by scripts/test.sh, after steps.sh.

# Steps write to a pipe.
color=never
[ ! -t 1 ] || color=always

# With the list of binaries, later runs of nextest compile nothing, even if a source changes meanwhile.
build_tests() {
    cargo nextest list "${workspace[@]}" --tests --cargo-quiet --list-type binaries-only --message-format json >"$steps_directory/binaries.json"
}

# print_slowest_tests REPORT
print_slowest_tests() {
    printf '\nThe slowest tests, in seconds:\n'
    sed -nE 's/^ *<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9]+)[.0-9]*".*/\3\t\2 \1/p' "$1" | sort --numeric-sort --reverse |
        sed -n 1,10p
}

# Turns the XML of a report into text.
strip_markup() { sed "s/<[^>]*>//g; s/&apos;/'/g; s/&quot;/\"/g; s/&lt;/</g; s/&gt;/>/g; s/&amp;/\\&/g"; }

# print_failures REPORT: prints the name of each failed test and the start of its error, which can be hard to find in its output.
print_failures() {
    awk -F '"' '
        /^ *<testcase / { name = $4 " " $2 }
        /^ *<(failure|error)[ >]/ { print "\nFailed: " name; remaining = 12 }
        remaining > 0 { print; remaining-- }
        /<\/(failure|error)>|\/>$/ { remaining = 0 }
    ' "$1" | strip_markup | cut --characters 1-400
}

# run_tests NAME THREADS NEXTEST_ARGUMENT...: runs tests of build_tests, and leaves their report in target/reports/NAME.xml.
run_tests() {
    local status=0 report=$PWD/target/reports/$1.xml settings=$steps_directory/$1.toml
    mkdir -p target/reports
    rm -f "$report"
    # Runs at the same time need different reports, and nextest has no option for the path.
    echo "profile.default.junit.path = '''$report'''" >"$settings"
    # The tests of the manual find `aws` at the end of the PATH.
    ASHLAR=$CARGO_TARGET_DIR/tested/ashlar PATH=$PATH:$ashlar_cache/tools/s3-clients/bin \
        cargo nextest run --binaries-metadata "$steps_directory/binaries.json" --tool-config-file "reports:$settings" --color "$color" \
        --no-input-handler --test-threads "${@:2}" || status=$?
    strip_markup <"$report" | find_skips
    print_slowest_tests "$report"
    [ "$status" -eq 0 ] || note "$(print_failures "$report")
To repeat $1, set ASHLAR_TEST_SEED=${ASHLAR_TEST_SEED:-1}${ASHLAR_TEST_ROUND:+ ASHLAR_TEST_ROUND=$ASHLAR_TEST_ROUND}."
    sed -nE 's/^<testsuites .* tests="([0-9]+)".* failures="([0-9]+)" errors="([0-9]+)".*/\1 \2 \3/p' "$report" | count_tests
    return "$status"
}
