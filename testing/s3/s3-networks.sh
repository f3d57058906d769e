#!/usr/bin/env bash
# Tests which addresses an S3 gateway serves without TLS, in a network namespace of its own. ASHLAR names the binary.
set -euo pipefail
if [ "${1:-}" != --inside ]; then
    unshare --net true || { echo "SKIPPED: the networks of S3: no network namespace can be made" >&2; exit 0; }
    exec unshare --net "$0" --inside
fi
cd "$(dirname "$0")/../.."
ip link set lo up
for host in 1 2 3; do ip address add "10.77.0.$host/32" dev lo; done

. scripts/cluster.sh
start_s3_cluster
ASHLAR_S3__LISTEN=10.77.0.1:9000 ASHLAR_S3__PLAIN_FROM=10.77.0.2 "$ashlar" s3 -c "$dir/cluster/node-s3.toml" >"$dir/plain.out" 2>&1 &
started+=($!)
until_line '10\.77\.0\.1:9000' "$dir/plain.out" $!

# answers SOURCE PATH TEXT [ARGUMENTS OF curl]
answers() {
    local answer
    answer=$(curl --silent --noproxy '*' --interface "$1" "${@:4}" "http://10.77.0.1:9000$2")
    [[ $answer = *"$3"* ]] || { echo "FAILED  $2 from $1 lacks \"$3\": $answer"; exit 1; }
}
key=(--user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY")
signed=("${key[@]}" --aws-sigv4 aws:amz:us-east-1:s3 --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD')
answers 10.77.0.2 / ListAllMyBucketsResult "${signed[@]}"
answers 10.77.0.3 / 'not listed in plain_from' "${signed[@]}"
answers 10.77.0.2 / 'over a secure connection' "${signed[@]}" --header 'x-amz-server-side-encryption-customer-key: a'
answers 10.77.0.3 /-/health ok
answers 10.77.0.2 /-/metrics AccessDenied
answers 10.77.0.2 /-/metrics SignatureDoesNotMatch --user "$AWS_ACCESS_KEY_ID:another"
answers 10.77.0.2 /-/metrics '# EOF' "${key[@]}"
echo "ok      only listed networks are served without TLS"
