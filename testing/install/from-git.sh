#!/usr/bin/env bash
# Installs the Python package from the git URL of this checkout, outside of it, and stores a file with it. ASHLAR names the binary. pip needs the network.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/cluster.sh

cd "$dir"
python3 -m venv venv
# As on the machine of a user, nothing is compiled yet.
env -u CARGO_TARGET_DIR venv/bin/pip install --quiet --disable-pip-version-check "git+file://$checkout"
cd "$checkout"
start_cluster --namenodes 1 --datanodes 1
"$dir/venv/bin/python" -I -c 'import fsspec; fsspec.filesystem("ashlar").pipe("/greeting", b"hello")'
[ "$("$ashlar" fs cat /greeting)" = hello ]
echo "ok      pip install from a git URL"
