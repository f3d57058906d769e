#!/usr/bin/env bash
# arm64.sh [files|releases|units]...: tests the build for arm64 in an emulator, after `make dist-arm64`. The default is all three parts. Needs root.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/env.sh
. scripts/steps.sh
export ASHLAR_ARCH=aarch64
. packaging/architecture.sh

# The tests run the program through a script, also as other users, who cannot reach the tools.
work=$(mktemp -d)
chmod 0755 "$work"
cp -a "$QEMU_LD_PREFIX/lib64" "$work/"
ln -s lib64 "$work/lib"
tar --extract --file dist/ashlar-*-linux-aarch64.tar.gz --directory "$work" --strip-components=1 --wildcards '*/bin/ashlar'
printf '#!/bin/sh\nexec %s -L %s %s/bin/ashlar "$@"\n' "$(command -v "${emulator[@]}")" "$work" "$work" >"$work/ashlar"
chmod 0755 "$work/ashlar"
export ASHLAR=$work/ashlar

# The quick start of the archive, and the wheel.
test_files() {
    scripts/tools.sh packaging_tests python python_arm64
    ASHLAR_DIST=dist scripts/isolate.sh testing/install/run.sh arm64
}

# The tests of this machine open the data and the backups that the releases wrote on x86-64.
test_releases() {
    scripts/tools.sh nextest cluster
    # One at a time, because emulated clusters are slow.
    cargo nextest run --workspace --locked --tests --test-threads 1 \
        --filterset 'binary(=upgrade) & test(/^(golden::data_of|backup::backup_of)/)'
}

# The crates with checksums, ciphers, erasure codes and stored formats. The other tests of the state machine take too long in the emulator.
test_units() {
    . packaging/toolchain.sh
    cargo nextest run --locked --target "$target" --tests --package={datanode,encryption,namespace,proto,tls,transfer,types,write-back} \
        --filterset 'package(=encryption) | kind(lib) & (not package(=namespace) | test(/^(model|tests::golden)/))'
}

[ $# -gt 0 ] || set -- files releases units
for part in "$@"; do step "arm64, $part" "test_$part"; done
rm -r "$work"
finish_steps
