#!/usr/bin/env bash
# wheel.sh DIRECTORY: builds the wheel for distribution, with its licences and its bill of materials, and prints its path.
set -euo pipefail
out=$(realpath --canonicalize-missing "${1:?DIRECTORY is missing}")
cd "$(dirname "$0")/.."
. scripts/env.sh
. packaging/toolchain.sh >&2
scripts/tools.sh wheel >&2
tools=$ashlar_cache/tools/wheel/bin
policy=manylinux_${glibc_version/./_}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
scripts/wheel.sh "$work" --release --target "$target" --compatibility "$policy" >&2
"$tools/wheel" unpack --dest "$work/unpacked" "$work"/*.whl >/dev/null
packaging/check-program.sh "$work"/unpacked/*/ashlar/_native*.so
metadata=$(echo "$work"/unpacked/*/*.dist-info)
# The list that maturin writes has the crates of all features of the workspace, and the paths of this checkout.
rm -rf "$metadata/sboms"
packaging/notices.py ashlar-fs "$metadata/licenses" --target="$target"
mkdir "$metadata/sboms"
mv "$metadata/licenses/sbom.cdx.json" "$metadata/sboms/"
mkdir -p "$out"
rm -f "$out"/ashlar*_"$architecture".whl
"$tools/wheel" pack --dest-dir "$out" "$(dirname "$metadata")" >/dev/null

wheel=$(echo "$out"/ashlar*_"$architecture".whl)
# It names the oldest policy that the wheel satisfies.
report=$("$tools/auditwheel" show "$wheel" | tr '\n' ' ')
if [[ ! $report =~ platform\ tag:\ +\"manylinux_2_([0-9]+)_ ]] || [ "${BASH_REMATCH[1]}" -gt "${glibc_version#*.}" ]; then
    echo "$wheel does not satisfy $policy: $report" >&2
    exit 1
fi
echo "$wheel"
