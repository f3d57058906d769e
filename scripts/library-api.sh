#!/usr/bin/env bash
# Compares the public API of the library's crates with that of each release: functions and types may be added, and nothing that a
# program could use may be removed or changed. `scripts/tools.sh semver` installs the checker.
#
# library-api.sh                  compares
# library-api.sh --write COMMIT   writes the API of a released commit to integration-tests/released/COMMIT/api/
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

crates=(client types ashlar-object-store)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The format is not stable, hence the variable. It is for rustdoc alone: with it, cargo would compile dependencies again.
cat >"$work/rustdoc" <<'SH'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
SH
chmod +x "$work/rustdoc"

# Writes the API of each crate to $work/CRATE.json, with the features that a user of the library gets.
describe() {
    RUSTDOC=$work/rustdoc RUSTDOCFLAGS="-Z unstable-options --output-format json --cap-lints allow" \
        cargo doc --quiet --locked --no-deps --lib "${crates[@]/#/--package=}"
    for crate in "${crates[@]}"; do mv "$CARGO_TARGET_DIR/doc/${crate//-/_}.json" "$work/$crate.json"; done
}

if [ "${1:-}" = --write ]; then
    kept=$PWD/integration-tests/released/$2/api
    mkdir -p "$kept" "$work/source"
    git archive "$2" | tar --extract --touch --directory "$work/source"
    # The checker compares only files of one format, which changes with the compiler.
    cp rust-toolchain.toml "$work/source/"
    # The next build of a checkout must not take these crates for its own.
    rm -f "$CARGO_TARGET_DIR/checkout"
    cd "$work/source"
    describe
    for crate in "${crates[@]}"; do zstd --quiet --force -19 "$work/$crate.json" -o "$kept/$crate.json.zst"; done
    exit
fi

describe
failed=0
for release in integration-tests/released/*/; do
    for crate in "${crates[@]}"; do
        zstd --quiet --force --decompress "$release/api/$crate.json.zst" -o "$work/released.json"
        # As a minor version, which may add and not break: by the numbers before 1.0, each could be a break.
        if cargo semver-checks --baseline-rustdoc "$work/released.json" --current-rustdoc "$work/$crate.json" --release-type minor \
            >"$work/report" 2>&1; then
            echo "ok      $crate against $(basename "$release"): $(grep -o '[0-9]* checks: .*' "$work/report")"
        else
            cat "$work/report"
            echo "FAILED  $crate against $(basename "$release")"
            failed=1
        fi
    done
done
exit "$failed"
