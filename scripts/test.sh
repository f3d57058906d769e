#!/usr/bin/env bash
# test.sh TIER: runs the checks and tests of `make quick`, `make test` (all) or `make test-TIER`, and ends with the times of its steps and
# what they skipped.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
. scripts/steps.sh

# Cargo unifies features over the selected packages, so another selection would compile many dependencies again. One dependency,
# s3s, declares a newer Rust than ours and compiles with it.
workspace=(--workspace --locked --ignore-rust-version)
# Steps write to a pipe.
color=never
[ ! -t 1 ] || color=always

check_format() {
    cargo fmt --all --check
    # Cargo does not find modules that a macro declares.
    rustfmt --check namespace/src/commands/*.rs namenode/src/queries/*.rs
}

check_dependencies() {
    # Advisories need a database that is not a registry package; run `cargo deny check advisories` where it can be fetched.
    cargo deny --locked --log-level error check bans licenses sources
    local pure
    pure=$(cargo tree --locked --prefix none -p types -p namespace -p consensus -p transfer -p ashlar-python -p cli --no-default-features)
    if grep rocksdb <<<"$pure"; then
        echo "the pure crates, the Python package and the client-only binary must build without RocksDB"
        return 1
    fi
}

lint() {
    step "format" check_format
    step "shell, Python, JavaScript" scripts/lint.sh
    step "clippy" cargo clippy "${workspace[@]}" --all-targets --quiet -- -D warnings
}

# `--examples` selects the features of the tests. There are no examples.
check_documentation() {
    RUSTDOCFLAGS="-D warnings" cargo doc "${workspace[@]}" --no-deps --lib --bins --examples --quiet
    # Most crates have no examples in their documentation.
    cargo test "${workspace[@]}" --doc --quiet | grep -vE '^(running 0 tests|test result: ok\. 0 passed.*|)$'
}

build_tests() { cargo test "${workspace[@]}" --tests --no-run --quiet; }

build_binary() { scripts/binary.sh; }

build_wheel() { scripts/wheel.sh "$CARGO_TARGET_DIR/tested/wheel"; }

build_release() { scripts/released.sh "${ASHLAR_TEST_RELEASE:-$(<integration-tests/released/NEWEST)}"; }

# print_slowest_tests REPORT
print_slowest_tests() {
    printf '\nThe slowest tests, in seconds:\n'
    sed -nE 's/^ *<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9]+)[.0-9]*".*/\3\t\2 \1/p' "$1" | sort --numeric-sort --reverse |
        sed -n 1,20p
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

# run_tests PROFILE: a profile of .config/nextest.toml.
run_tests() {
    local status=0 report=target/nextest/$1/junit.xml
    rm -f "$report"
    # Many tests wait half of the time. The tests of the manual find `aws` at the end of the PATH.
    ASHLAR=$CARGO_TARGET_DIR/tested/ashlar PATH=$PATH:$ashlar_cache/tools/s3-clients/bin \
        cargo nextest run "${workspace[@]}" --tests --cargo-quiet --profile "$1" --color "$color" \
        --test-threads "${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}" || status=$?
    strip_markup <"$report" | record_skips
    print_slowest_tests "$report"
    print_failures "$report"
    return "$status"
}

# build PROGRAM...: builds `tests`, and what they run: `binary` or `release`. Fails if no tests can run.
build() {
    local name
    for name in "$@"; do
        step "build $name" "build_$name"
        # Tests can still run without the program of the release.
        [ "$step_status" -eq 0 ] || [ "$name" = release ] || return 1
    done
}

# prepare TOOLS [PROGRAM...]: installs the tools, which are names of scripts/tools.sh, and meanwhile builds the tests and the programs.
# Sets $build_status.
prepare() {
    local tools
    read -ra tools <<<"nextest $1"
    start_steps build tests "${@:2}"
    # In the foreground, where sudo can ask for a password.
    step "tools" scripts/tools.sh "${tools[@]}"
    join_steps
    build_status=$step_status
}

# The wheel is built with one of the tools, and therefore after them.
prepare_wheel() {
    [ "$build_status" -eq 0 ] || return 0
    step "build wheel" build_wheel
    build_status=$step_status
}

# test_if_built PROFILE
test_if_built() { [ "$build_status" -ne 0 ] || step "tests" run_tests "$1"; }

# The checks that no test depends on. They use the processor time that the tests leave.
check_at_low_priority() {
    # At the lowest priority, other load on the machine would starve them. It fails if the priority is lower already.
    renice --priority 10 --pid "$BASHPID" &>/dev/null || true
    # Its first steps do not lock the target directory, which nextest needs for its first seconds.
    lint
    step "licences, sources, banned crates" check_dependencies
    # Tests enable features of dependencies that a release lacks.
    step "features of a release" cargo check -p cli --locked --ignore-rust-version --quiet
    step "client-only binary" cargo clippy "${workspace[@]}" --no-default-features --bins --examples --quiet -- -D warnings
    step "API of the library" scripts/library-api.sh
    step "documentation" check_documentation
}

case ${1:-} in
quick)
    prepare lint
    lint
    test_if_built quick
    ;;
all)
    prepare "lint deny cluster s3 notifications hdfs nbd python thrasher sign_on encryption web packaging mount exports semver" binary release
    prepare_wheel
    start_steps check_at_low_priority
    test_if_built default
    join_steps
    ;;
cli)
    prepare cluster binary
    test_if_built cli
    ;;
cluster)
    prepare cluster binary release
    test_if_built cluster
    ;;
s3)
    prepare "cluster s3 notifications" binary
    test_if_built s3
    ;;
hdfs | nbd | web)
    prepare "cluster $1" binary
    test_if_built "$1"
    ;;
mount)
    prepare "cluster mount" binary release
    test_if_built mount
    ;;
exports)
    prepare exports binary
    test_if_built exports
    ;;
install)
    prepare packaging binary release
    test_if_built install
    ;;
python)
    prepare python binary
    prepare_wheel
    test_if_built python
    ;;
interfaces)
    prepare thrasher binary release
    prepare_wheel
    test_if_built interfaces
    ;;
sign-on)
    prepare "cluster sign_on hdfs web" binary release
    prepare_wheel
    test_if_built sign-on
    ;;
encryption)
    prepare "cluster encryption" binary release
    prepare_wheel
    test_if_built encryption
    ;;
library)
    prepare semver binary
    step "API of the library" scripts/library-api.sh
    test_if_built library
    ;;
upgrade)
    prepare "cluster semver" binary release
    step "API of the library" scripts/library-api.sh
    test_if_built upgrade
    ;;
*)
    echo "usage: $0 quick|all|cli|cluster|encryption|exports|hdfs|install|interfaces|library|mount|nbd|python|s3|sign-on|upgrade|web" >&2
    exit 2
    ;;
esac
finish_steps
