# shellcheck shell=bash
# The environment of every build. The Makefile and the scripts source it; do the same before you run cargo by hand, or it compiles
# RocksDB again.

ashlar_cache=$HOME/.cache/ashlar
# One target directory for all checkouts of this user.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$ashlar_cache/target}

# Searches and property tests try the same cases in every run. `make test-all` and `make test-long` set other seeds.
export PROPTEST_RNG_SEED=${ASHLAR_TEST_SEED:-${PROPTEST_RNG_SEED:-1}}

command -v cargo >/dev/null || PATH=${CARGO_HOME:-$HOME/.cargo}/bin:$PATH
[[ :$PATH: = *":$ashlar_cache/tools/bin:"* ]] || PATH=$ashlar_cache/tools/bin:$PATH

if command -v ccache >/dev/null; then export CC="ccache cc" CXX="ccache c++"; fi

# The binding's version ends with that of the RocksDB it bundles. scripts/rocksdb.sh fills the directory.
rocksdb_version=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p}' "$(dirname "${BASH_SOURCE[0]}")/../Cargo.lock")
prebuilt_rocksdb=$ashlar_cache/rocksdb-$rocksdb_version
if [ -d "$prebuilt_rocksdb" ]; then export ROCKSDB_LIB_DIR=$prebuilt_rocksdb; fi
