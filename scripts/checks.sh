# shellcheck shell=bash
# shellcheck disable=SC2154 # variables of scripts/test.sh and of the other files that it sources
# The checks that are not tests of nextest. Sourced by scripts/test.sh.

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

check_suite_selection() { "$ashlar_cache/tools/lint/bin/python" -B -m pytest -q -p no:cacheprovider scripts/suites; }

check_clippy() { cargo clippy "${workspace[@]}" --all-targets --quiet -- -D warnings; }

# A patch that no longer applies would otherwise be noticed only by `make test-long`.
check_planted_faults() {
    local patch
    for patch in testing/cluster-sim/planted/*.patch; do git apply --check "$patch"; done
}

# Every tenth seed runs twice, to check determinism. Changes of the code alter schedules, so each plan gets several.
check_cluster_simulation() {
    local first=$((30 * ${ASHLAR_TEST_SEED:-1}))
    "$CARGO_TARGET_DIR/tested/cluster-sim" --seeds "$first..$((first + 30))" --plan testing/cluster-sim/plans/*.json --schedules 4
}

check_api() { scripts/library-api.sh; }

# Tests enable features of dependencies that a release lacks.
check_release_features() { cargo check -p cli --locked --quiet; }

# `--examples` selects the features of the tests, here and below. There are no examples.
check_client_only() { cargo clippy "${workspace[@]}" --no-default-features --bins --examples --quiet -- -D warnings; }

check_rustdoc() { RUSTDOCFLAGS="-D warnings" cargo doc "${workspace[@]}" --no-deps --lib --bins --examples --quiet; }

# Most crates have no examples in their documentation.
check_doctests() { cargo test "${workspace[@]}" --doc --quiet | grep -vE '^(running 0 tests|test result: ok\. 0 passed.*|)$'; }
