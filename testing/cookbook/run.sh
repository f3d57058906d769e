#!/usr/bin/env bash
# run.sh [RECIPE...]: tests the recipes of docs/cookbook.md, by default all of them. A recipe's name is its heading in lower case.
# ASHLAR names the binary; without it, one is built. ASHLAR_WHEELS likewise names the directory of the wheel.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/steps.sh

selected=$(python3 testing/cookbook/cookbook_page.py list "$@")
ASHLAR=${ASHLAR:-$(scripts/binary.sh)}
export ASHLAR

if grep -qx pytorch <<<"$selected" && [ -z "${ASHLAR_WHEELS:-}" ]; then
    export ASHLAR_WHEELS=$HOME/.cache/ashlar/cookbook-wheel
    scripts/wheel.sh "$ASHLAR_WHEELS"
fi

# For scripts/isolate.sh.
scripts/packages.sh iproute2
for recipe in $selected; do
    # The installation needs the network, which the recipe does not have.
    step "install $recipe" scripts/tools.sh "cookbook_$recipe"
    [ "$step_status" -eq 0 ] || continue
    step "$recipe" scripts/isolate.sh testing/cookbook/recipe.sh "$recipe"
done
finish_steps
