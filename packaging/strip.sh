#!/usr/bin/env bash
# Moves the debug information of a program to a file beside it: packaging/strip.sh PROGRAM
#
# gdb, perf and addr2line find PROGRAM.debug there, or below /usr/lib/debug. Of a program without any, nothing changes.
set -euo pipefail
# shellcheck source=packaging/architecture.sh
. "$(dirname "$0")/architecture.sh"

program=${1:?which program?}
debug=$program.debug
readelf --section-headers --wide "$program" | grep -qw '\.symtab' || exit 0
"$objcopy" --only-keep-debug "$program" "$debug.new"
mv "$debug.new" "$debug"
# Not in place: cargo has the same file under a second name.
"$objcopy" --strip-unneeded --remove-section=.gnu_debuglink --add-gnu-debuglink="$debug" "$program" "$program.new"
mv "$program.new" "$program"
