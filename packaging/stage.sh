#!/usr/bin/env bash
# stage.sh BINARY PREFIX: installs the stripped program, its manual pages, completions, documentation and licences below a
# prefix, and prints the name of its package: `ashlar`, or `ashlar-client` for a program without servers.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
binary=${1:?BINARY is missing}
prefix=${2:?PREFIX is missing}
umask 022
. "$root/packaging/architecture.sh"
command=("${emulator[@]}" "$binary")

if [ ! -x "$binary" ]; then
    echo "$binary does not exist; build it with: make release" >&2
    exit 1
fi
[ -n "${ASHLAR_TEST_PACKAGE:-}" ] || "$root/packaging/check-program.sh" "$binary"

name=ashlar
"${command[@]}" namenode --help >/dev/null 2>&1 || name=ashlar-client
share=$prefix/share
mkdir -p "$prefix/bin" "$share"/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d,man/man1,doc/$name}
"$objcopy" --strip-unneeded "$binary" "$prefix/bin/ashlar"
chmod 0755 "$prefix/bin/ashlar"
"${command[@]}" completions bash >"$share/bash-completion/completions/ashlar"
"${command[@]}" completions zsh >"$share/zsh/vendor-completions/_ashlar"
"${command[@]}" completions fish >"$share/fish/vendor_completions.d/ashlar.fish"
"${command[@]}" man "$share/man/man1" >/dev/null
gzip -9n "$share"/man/man1/*.1
gzip -9n <"$root/CHANGELOG.md" >"$share/doc/$name/CHANGELOG.md.gz"
cp -r --no-preserve=mode "$root/docs/operations" "$share/doc/$name/"
# The compiler of toolchain.sh links its C++ library into the program.
gcc=
[ $name != ashlar ] || gcc=$(readelf --string-dump=.comment "$binary" | sed -nE 's/.*conda-forge gcc ([0-9.]+).*/\1/p' | sort -V | tail -n 1)
"$root/packaging/notices.py" $name "$share/doc/$name" --target="$target" ${gcc:+"--static-libstdcxx=$gcc"}
echo $name
