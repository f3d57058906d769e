#!/usr/bin/env bash
# Tests the web page in a headless browser: every page in light, dark and at a phone's width, the forms, names that contain
# markup, and the loss of a rack. ASHLAR names the binary; the screenshots stay in SCREENSHOTS.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
export SCREENSHOTS=${SCREENSHOTS:-$PWD/target/web-page}

command -v chromedriver >/dev/null || skip "the web page in a browser" "chromedriver is missing; run scripts/tools.sh web"
ASHLAR_DATANODE__RACK=/r1 ASHLAR_NAMENODE__DEAD_AFTER=8s ASHLAR_NAMENODE__REPAIR_AFTER=8s ASHLAR_NAMENODE__CODING_INTERVAL=500ms \
    start_cluster --s3 127.0.0.1:0
PAGE=$(sed -n 's/^the web page is at \(http[^ ]*\).*/\1/p' "$dir/out")
key() { "$ashlar" admin key create --user "$1" --secrets-key "$dir/cluster/secrets.key" --json; }
ROOT_KEY=$(key 0) OTHER_KEY=$(key 4242)
export PAGE ROOT_KEY OTHER_KEY

# A tree, a file with blocks, and names that a page must escape. The photos are stored once both racks run.
mkdir -p "$dir/tree/photos/2026" "$dir/tree/logs"
head -c 300000 /dev/urandom >"$dir/tree/photos/2026/quarry.jpg"
head -c 3000000 /dev/urandom >"$dir/tree/photos/2026/arch.raw"
for day in 01 02 03; do echo "all is well" >"$dir/tree/logs/2026-11-$day.log"; done
"$ashlar" fs put -r "$dir/tree/logs" /logs >/dev/null
"$ashlar" fs mkdir /names
echo x | "$ashlar" fs put - '/names/<script>window.obeyed=1<?script>' >/dev/null
echo x | "$ashlar" fs put - '/names/<img src=x onerror=window.obeyed=2>' >/dev/null
echo x | "$ashlar" fs put - "/names/\"'><b onclick=window.obeyed=3>" >/dev/null
echo x | "$ashlar" fs put - $'/names/no \xff\xfe text' >/dev/null
echo x | "$ashlar" fs put - $'/names/two\nlines' >/dev/null
"$ashlar" fs chmod 750 /logs

PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench python3 testing/web/web-page.py "$dir"
