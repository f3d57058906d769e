#!/usr/bin/env bash
# Tests the web page in a headless browser: every page in light, dark and at a phone's width, the forms, names that contain
# markup, and the loss of a rack. ASHLAR names the binary; the screenshots stay in SCREENSHOTS.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
export SCREENSHOTS=${SCREENSHOTS:-$PWD/target/web-page}

command -v chromedriver >/dev/null || skip "the web page in a browser" "chromedriver is missing; run scripts/tools.sh web"
/usr/bin/python3 -c 'import pytest' 2>/dev/null || skip "the web page in a browser" "pytest is missing; run scripts/tools.sh web"
run_pytest /usr/bin/python3 testing/web --exitfirst "$@"
echo "screenshots are in $SCREENSHOTS"
