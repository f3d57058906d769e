#!/usr/bin/env bash
# Fetches conda-forge's build of the RocksDB version that the binding bundles. Builds link it instead of compiling the bundled source,
# unless ROCKSDB_COMPILE=1 is set. See docs/decisions/0002-building-rocksdb.md.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/env.sh

if [ -d "$prebuilt_rocksdb" ] || [ "${ROCKSDB_COMPILE:-}" = 1 ]; then exit; fi

fall_back() {
    echo "$1: using the bundled source of RocksDB, whose first build takes about 25 minutes on two cores"
    exit
}

scripts/packages.sh libsnappy-dev libzstd-dev zlib1g-dev || fall_back "the compression libraries cannot be installed"

mkdir -p "$ashlar_cache"
work=$(mktemp -d "$prebuilt_rocksdb.XXXXXX")
trap 'rm -rf "$work"' EXIT
echo "fetching RocksDB $rocksdb_version from conda-forge"
scripts/conda.sh "$work/conda" "rocksdb=$rocksdb_version=*_default" "libstdcxx-devel_linux-$(uname -m | sed s/x86_64/64/)" ||
    fall_back "RocksDB $rocksdb_version cannot be fetched for this machine"

mkdir "$work/lib"
cp "$work/conda/lib/librocksdb.a" "$work/lib/rocksdb.a"
# It needs a newer C++ library than Debian 12 has.
cp "$work"/conda/lib/gcc/*/*/libstdc++.a "$work/lib/"
# The binding links -lrocksdb. This linker script resolves that to static libraries, so programs do not depend on this directory.
echo 'GROUP(rocksdb.a libstdc++.a -l:libsnappy.a -l:libzstd.a -l:libz.a)' >"$work/lib/librocksdb.so"

# LZ4 is not in the list because the binding brings its own.
cc -x c -o "$work/probe" - -L"$work/lib" -lrocksdb -l:liblz4.so.1 -lm <<<'
    void *rocksdb_options_create(void);
    int main(void) { return !rocksdb_options_create(); }' || fall_back "the prebuilt RocksDB does not link on this machine"
"$work/probe" || fall_back "the prebuilt RocksDB does not run on this machine"
mv --no-target-directory "$work/lib" "$prebuilt_rocksdb"
