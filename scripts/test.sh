#!/usr/bin/env bash
# test.sh TIER: runs the checks and tests of `make quick`, `make test` (all) or `make test-TIER`, and ends with a table of step times.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
. scripts/steps.sh

# Cargo unifies features over the selected packages, so another selection would compile many dependencies again. One dependency,
# s3s, declares a newer Rust than ours and compiles with it.
workspace=(--workspace --locked --ignore-rust-version)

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

build_releases() {
    local release
    for release in integration-tests/released/*/; do scripts/released.sh "$(basename "$release")"; done
}

# run_tests PROFILE: a profile of .config/nextest.toml.
run_tests() {
    local status=0 report=target/nextest/$1/junit.xml
    rm -f "$report"
    # Many tests wait half of the time. The tests of the manual find `aws` at the end of the PATH.
    ASHLAR=$CARGO_TARGET_DIR/tested/ashlar PATH=$PATH:$ashlar_cache/tools/s3-clients/bin \
        cargo nextest run "${workspace[@]}" --tests --cargo-quiet --profile "$1" \
        --test-threads "${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}" || status=$?
    sed "s/<[^>]*>//g; s/&apos;/'/g; s/&quot;/\"/g" "$report" | record_skips
    return "$status"
}

# build_and_test PROFILE [PROGRAMS...]: builds the tests and the programs that they run (`binary`, `wheel`, `releases`), and runs the tests.
build_and_test() {
    local name
    for name in tests "${@:2}"; do
        step "build $name" "build_$name"
        # Tests can still run without the releases.
        [ "$step_status" -eq 0 ] || [ "$name" = releases ] || return 0
    done
    step "tests" run_tests "$1"
}

case ${1:-} in
quick)
    step "tools" scripts/tools.sh lint nextest
    lint
    build_and_test quick
    ;;
all)
    step "tools" scripts/tools.sh lint deny semver nextest cluster mount s3 hdfs nbd packaging python web
    lint
    step "licences, sources, banned crates" check_dependencies
    # Tests enable features of dependencies that a release lacks.
    step "features of a release" cargo check -p cli --locked --ignore-rust-version --quiet
    step "client-only binary" cargo clippy "${workspace[@]}" --no-default-features --bins --examples --quiet -- -D warnings
    step "API of the library" scripts/library-api.sh
    build_and_test default binary wheel releases
    step "documentation" check_documentation
    ;;
cli)
    step "tools" scripts/tools.sh nextest cluster
    build_and_test cli binary
    ;;
cluster)
    step "tools" scripts/tools.sh nextest cluster
    build_and_test cluster binary releases
    ;;
s3 | hdfs | nbd | web)
    step "tools" scripts/tools.sh nextest cluster "$1"
    build_and_test "$1" binary
    ;;
mount)
    step "tools" scripts/tools.sh nextest cluster mount
    build_and_test mount binary releases
    ;;
install)
    step "tools" scripts/tools.sh nextest packaging
    build_and_test install binary releases
    ;;
python)
    step "tools" scripts/tools.sh nextest python
    build_and_test python binary wheel
    ;;
library)
    step "tools" scripts/tools.sh nextest semver
    step "API of the library" scripts/library-api.sh
    build_and_test library binary
    ;;
upgrade)
    step "tools" scripts/tools.sh nextest cluster semver
    step "API of the library" scripts/library-api.sh
    build_and_test upgrade binary releases
    ;;
*)
    echo "usage: $0 quick|all|cli|cluster|hdfs|install|library|mount|nbd|python|s3|upgrade|web" >&2
    exit 2
    ;;
esac
finish_steps
