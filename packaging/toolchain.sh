# shellcheck shell=bash
# Sourced after scripts/env.sh by builds for distribution. It selects compilers whose output runs with an old C library and needs no C++
# library, and sets $glibc_version and $target.

# shellcheck disable=SC2034 # for the caller
glibc_version=2.28
target=$(uname -m)-unknown-linux-gnu

scripts/tools.sh toolchain
compilers=$HOME/.cache/ashlar/tools/toolchain/bin/${target/unknown/conda}
variable=${target//-/_}
export "CC_$variable=$compilers-gcc" "CXX_$variable=$compilers-g++" "AR_$variable=$compilers-ar" "CARGO_TARGET_${variable^^}_LINKER=$compilers-gcc"
# Another linker changes the build scripts too. In a shared directory, this build and `make build` would each compile everything again.
export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/distribution
