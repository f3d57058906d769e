#!/usr/bin/env bash
# Opens the web page of a cluster in a real browser, without a window: signs in, looks at every page in light, dark and at a
# phone's width, uploads, and tries names that are markup. ASHLAR names the binary; the screenshots stay in SCREENSHOTS.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
export SCREENSHOTS=${SCREENSHOTS:-$PWD/target/web-page}

command -v chromedriver >/dev/null || skip "the web page in a browser" "chromedriver is missing; run scripts/tools.sh web"
start_cluster
PAGE=$(sed -n 's/^the web page is at \(http[^ ]*\).*/\1/p' "$dir/out")
key() { "$ashlar" admin key create --user "$1" --secrets-key "$dir/cluster/secrets.key" --json; }
ROOT_KEY=$(key 0) OTHER_KEY=$(key 4242)
export PAGE ROOT_KEY OTHER_KEY

# Something to look at: a tree, a file of some blocks, and names that a page must not obey.
mkdir -p "$dir/tree/photos/2026" "$dir/tree/logs"
head -c 300000 /dev/urandom >"$dir/tree/photos/2026/quarry.jpg"
head -c 3000000 /dev/urandom >"$dir/tree/photos/2026/arch.raw"
for day in 01 02 03; do echo "all is well" >"$dir/tree/logs/2026-11-$day.log"; done
"$ashlar" fs put -r "$dir/tree/photos" /photos >/dev/null
"$ashlar" fs put -r "$dir/tree/logs" /logs >/dev/null
"$ashlar" fs mkdir /names
echo x | "$ashlar" fs put - '/names/<script>window.obeyed=1<?script>' >/dev/null
echo x | "$ashlar" fs put - '/names/<img src=x onerror=window.obeyed=2>' >/dev/null
echo x | "$ashlar" fs put - "/names/\"'><b onclick=window.obeyed=3>" >/dev/null
echo x | "$ashlar" fs put - $'/names/no \xff\xfe text' >/dev/null
echo x | "$ashlar" fs put - $'/names/two\nlines' >/dev/null
"$ashlar" fs chmod 750 /logs

PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=testing/bench python3 testing/web/web-page.py "$dir"
