#!/usr/bin/env bash
# check-program.sh BINARY: fails unless the program needs only libraries and symbol versions that RHEL 8 has.
set -euo pipefail
binary=${1:?BINARY is missing}

libraries='lib(c|m|dl|rt|util|pthread|gcc_s)|ld-linux.*'
# glibc 2.28, and the runtime library of GCC 8.
versions='GLIBC_2\.([0-9]|1[0-9]|2[0-8])(\.[0-9]+)?|GCC_[3-7](\.[0-9]+)+'

dynamic=$(LC_ALL=C readelf --dynamic --version-info --wide "$binary")
problems=$(
    sed -nE 's/.*\(NEEDED\).*\[(.*)\]/\1/p' <<<"$dynamic" | grep -vxE "($libraries)\.so\.[0-9]+" || :
    sed -nE 's/.* Name: ([^ ]+) +Flags.*/\1/p' <<<"$dynamic" | grep -vxE "$versions" | sort -uV || :
    sed -nE 's/.*\((RPATH|RUNPATH)\).*\[(.*)\]/\2/p' <<<"$dynamic"
)
if [ -n "$problems" ]; then
    echo "$binary is not for distribution, because it needs ${problems//$'\n'/, }; packaging/toolchain.sh has the compilers, which \`make release\` uses" >&2
    exit 1
fi
