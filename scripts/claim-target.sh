#!/usr/bin/env bash
# Makes the shared target directory this checkout's. Cargo names what it builds by the path inside the workspace, and calls
# it fresh when it is newer than the sources: of two checkouts that share a directory, one could link what the other
# compiled. When another checkout built last, our files are made newer than anything it left. Those that it has with the
# same content get its times instead, so cargo rebuilds exactly what it would rebuild there, and what differs.
set -euo pipefail
cd "$(dirname "$0")/.."

mark=${CARGO_TARGET_DIR:?set by the Makefile}/checkout
previous=$(cat "$mark" 2>/dev/null) || true
[ "$previous" != "$PWD" ] || exit 0

while IFS= read -r -d '' file; do
    # Cargo does not notice that the path of the checkout, which a crate may embed, has changed.
    if [[ -n $previous && -f $file ]] && cmp --silent "$file" "$previous/$file" && ! grep --quiet CARGO_MANIFEST_DIR "$file"; then
        touch --reference "$previous/$file" "$file"
    else
        touch --no-create "$file"
    fi
done < <(git ls-files -z)
mkdir -p "$CARGO_TARGET_DIR"
printf '%s' "$PWD" >"$mark"
