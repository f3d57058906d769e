# shellcheck shell=bash
# Sourced after scripts/env.sh by builds for distribution. It selects compilers whose output runs with an old C library and needs no C++
# library, and sets $glibc_version and the variables of architecture.sh.
. packaging/architecture.sh

# shellcheck disable=SC2034 # for the caller
glibc_version=2.28

scripts/tools.sh "toolchain${cross_suffix/-/_}"
compilers=$HOME/.cache/ashlar/tools/toolchain$cross_suffix/bin/${target/unknown/conda}
variable=${target//-/_}
export "CC_$variable=$compilers-gcc" "CXX_$variable=$compilers-g++" "AR_$variable=$compilers-ar" "CARGO_TARGET_${variable^^}_LINKER=$compilers-gcc"
if [ -n "$cross_suffix" ]; then
    export "CARGO_TARGET_${variable^^}_RUNNER=${emulator[*]}" "BINDGEN_EXTRA_CLANG_ARGS_$variable=--sysroot=$QEMU_LD_PREFIX"
fi
# Another linker changes the build scripts too. In a shared directory, this build and `make build` would each compile everything again.
export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/distribution$cross_suffix
