#!/usr/bin/env bash
# build.sh program|client: builds the binary for distribution, with all commands or without the servers, and prints its path.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh
# Where `make build` leaves its program too.
out=$CARGO_TARGET_DIR/release
. packaging/toolchain.sh >&2

case ${1:-} in
program) features=() ;;
client) features=(--no-default-features) ;;
*)
    echo "usage: $0 program|client" >&2
    exit 2
    ;;
esac
ROCKSDB_COMPILE=1 cargo build --locked --release --target "$target" --package cli "${features[@]}"
binary=$CARGO_TARGET_DIR/$target/release/ashlar
packaging/strip.sh "$binary"
packaging/check-program.sh "$binary"
install -D --target-directory "$out$cross_suffix" "$binary" "$binary.debug"
echo "$out$cross_suffix/ashlar"
