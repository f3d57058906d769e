#!/usr/bin/env bash
# tar.sh BINARY DIRECTORY: makes an archive that can be unpacked into any prefix, and prints its path.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=${1:?BINARY is missing}
out=${2:?DIRECTORY is missing}
# shellcheck source=packaging/architecture.sh
. "$here/architecture.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
name=ashlar-$("${emulator[@]}" "$binary" --version | cut -d' ' -f2)-linux-$architecture
"$here/stage.sh" "$binary" "$work/$name" >/dev/null
mkdir -p "$out"
tar --create --gzip --owner=0 --group=0 --numeric-owner --sort=name --file "$out/$name.tar.gz" --directory "$work" "$name"
echo "$out/$name.tar.gz"
