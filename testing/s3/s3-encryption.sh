#!/usr/bin/env bash
# Tests server-side encryption with boto3 and the AWS CLI. ASHLAR names the binary. With the argument `released`, it tests a
# cluster without a master key beside the program of the last release.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool s3-clients/bin/aws cluster "server-side encryption"
venv=$tools/s3-clients
export AWS_CONFIG_FILE=$dir/aws-config TEST_DIRECTORY=$dir
unset ASHLAR_TEST_ENCRYPTED

# start_gateway PROGRAM: starts a gateway that logs all it can, and sets $endpoint.
start_gateway() {
    local out=$dir/gateway-${#started[@]}.out
    RUST_LOG=debug,h2=info ASHLAR_S3__LISTEN=127.0.0.1:0 ASHLAR_S3__ACCESS_LOG=$dir/access.log \
        "$1" s3 -c "$dir/cluster/node-s3.toml" >"$out" 2>>"$dir/gateway.log" &
    started+=($!)
    until_line '127\.0\.0\.1:[1-9]' "$out" $!
    endpoint=http://$(grep -o '127\.0\.0\.1:[0-9]*' "$out" | tail -1)
}

stop_all() {
    local at
    for ((at = ${#started[@]} - 1; at >= 0; at--)); do
        kill "${started[at]}"
        wait "${started[at]}" || true
    done
    started=()
    rm "$dir/out" "$dir"/gateway-*.out
}

aws() { "$venv/bin/aws" --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }

# refused TEXT COMMAND..
refused() {
    if AWS_MAX_ATTEMPTS=1 "${@:2}" >/dev/null 2>"$dir/refused" || ! grep -q "$1" "$dir/refused"; then
        echo "FAILED  ${*:2} was not refused with \"$1\": $(<"$dir/refused")"
        exit 1
    fi
}

key=$(od -An -vtx1 -N16 /dev/urandom | tr -d ' \n')
if [ "${1:-}" = released ]; then
    released=$(scripts/released.sh "$(<integration-tests/released/NEWEST)")
    start_s3_cluster
    start_gateway "$released"
    RELEASED_ENDPOINT_URL=$endpoint "$venv/bin/python" testing/s3/s3-sse-released.py
    stop_all
    rm -r "$dir/cluster"
    ashlar=$released start_s3_cluster
    start_gateway "$ashlar"
    AWS_ENDPOINT_URL=$endpoint
    "$ashlar" object mb old
    refused 'NotImplemented.*level 4' aws s3 cp --sse-c --sse-c-key "$key" docs/s3.md s3://old/page
    echo "ok      customer keys need cluster level 4"
    exit
fi

use_master_key
start_s3_cluster
start_gateway "$ashlar"
AWS_ENDPOINT_URL=$endpoint
"$venv/bin/python" testing/s3/s3-sse-named-keys.py
"$venv/bin/python" testing/s3/s3-sse-customer-keys.py

head -c 9000000 /dev/urandom >"$dir/large"
"$ashlar" object mb tool
aws s3 cp --only-show-errors --sse-c --sse-c-key "$key" "$dir/large" s3://tool/customer
aws s3 cp --only-show-errors --sse-c-copy-source --sse-c-copy-source-key "$key" --sse aws:kms --sse-kms-key-id alias/aws/s3 \
    s3://tool/customer s3://tool/named
aws s3 cp --only-show-errors s3://tool/named - | cmp - "$dir/large"
echo "ok      the AWS CLI"

stop_all
use_master_key
start_s3_cluster
refused 'ServiceUnavailable.*key' aws s3api get-object --bucket tool --key named "$dir/back"
aws s3 cp --only-show-errors --sse-c --sse-c-key "$key" s3://tool/customer - | cmp - "$dir/large"
echo "ok      a wrong master key makes only named keys unavailable"
