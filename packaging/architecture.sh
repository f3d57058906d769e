# shellcheck shell=bash
# shellcheck disable=SC2034 # for the caller
# Sourced by the scripts that build, run or change a program for distribution. It is for this machine, or for arm64 with ASHLAR_ARCH=aarch64.

architecture=${ASHLAR_ARCH:-$(uname -m)}
target=$architecture-unknown-linux-gnu
# The end of the names of directories, and the command that precedes the program.
cross_suffix=
emulator=()
objcopy=objcopy

if [ "$architecture" != "$(uname -m)" ]; then
    if [ "$architecture" != aarch64 ]; then
        echo "ASHLAR_ARCH is $architecture, but there is a cross compiler only for aarch64" >&2
        exit 2
    fi
    cross_suffix=-arm64
    emulator=(qemu-aarch64)
    objcopy=$HOME/.cache/ashlar/tools/toolchain-arm64/bin/aarch64-conda-linux-gnu-objcopy
    export QEMU_LD_PREFIX=$HOME/.cache/ashlar/tools/toolchain-arm64/aarch64-conda-linux-gnu/sysroot
fi
