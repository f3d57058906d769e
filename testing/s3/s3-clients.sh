#!/usr/bin/env bash
# Holds the S3 gateway against real clients: boto3 claim by claim, and the AWS CLI with files that are compared. The clients
# are installed by `scripts/tools.sh cluster`. ASHLAR names the binary.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool s3-clients/bin/aws cluster "boto3 and the AWS CLI"
venv=$tools/s3-clients
# Lifecycle rules are applied at this interval.
ASHLAR_NAMENODE__TTL_INTERVAL=1s start_s3_cluster
export AWS_CONFIG_FILE=$dir/aws-config

# A second user, who owns nothing.
export OTHER_ACCESS_KEY_ID=OTHERUSER OTHER_SECRET_ACCESS_KEY=the-secret-of-another
printf '%s' "$OTHER_SECRET_ACCESS_KEY" | "$ashlar" admin key create \
    --user 4242 --access-key "$OTHER_ACCESS_KEY_ID" --secret-key-stdin --secrets-key "$dir/cluster/secrets.key" >/dev/null
"$ashlar" admin user add claims-user --uid 4242 >/dev/null

"$venv/bin/python" testing/s3/s3-boto3.py
"$venv/bin/python" testing/s3/s3-wire.py
"$venv/bin/python" testing/s3/s3-gateways.py "$dir/cluster"

# A second gateway, with TLS, an access log and narrow limits.
export TLS_CA=$dir/ca.pem ACCESS_LOG=$dir/access.log GATEWAY_LOG=$dir/tls.out
start_tls_gateway "$venv/bin/python" "access_log = \"$ACCESS_LOG\"" 'header_timeout = "2s"' 'body_patience = "2s"' \
    'connections_per_address = 16'
TLS_ENDPOINT_URL=$tls_endpoint "$venv/bin/python" testing/s3/s3-server.py

aws=$venv/bin/aws
"$aws" s3 mb s3://tree >/dev/null
"$aws" s3 sync --quiet docs s3://tree/docs
head -c 67108864 /dev/urandom >"$dir/large"
"$aws" s3 cp --quiet "$dir/large" s3://tree/large
"$aws" s3 sync --quiet s3://tree/docs "$dir/back"
"$aws" s3 cp --quiet s3://tree/large "$dir/large.back"
"$aws" s3api head-object --bucket tree --key large --query ETag | grep -q -- '-8'
"$aws" s3 cp --quiet s3://tree/large s3://tree/large.copy
"$aws" s3 cp --quiet s3://tree/large.copy - | cmp "$dir/large" -
diff -r docs "$dir/back"
cmp "$dir/large" "$dir/large.back"
"$ashlar" fs cat /s3/tree/docs/s3.md | cmp - docs/s3.md
printf 'by the other interface\n' | "$ashlar" fs put - /s3/tree/other
"$aws" s3 cp --quiet s3://tree/other - | grep -q 'by the other interface'
mkdir "$dir/mixed"
: >"$dir/mixed/empty"
head -c 9000000 /dev/urandom >"$dir/mixed/large"
"$aws" s3 sync --quiet "$dir/mixed" s3://tree/mixed
"$aws" s3 sync --quiet s3://tree/mixed "$dir/mixed.back"
diff -r "$dir/mixed" "$dir/mixed.back"
"$venv/bin/python" - "$("$aws" s3 presign s3://tree/mixed/large)" "$dir/mixed/large" <<'END'
import sys, urllib.request
assert urllib.request.urlopen(sys.argv[1]).read() == open(sys.argv[2], "rb").read()
END
"$aws" s3 rm --quiet --recursive s3://tree
"$aws" s3 rb s3://tree >/dev/null
"$aws" s3 mb s3://kept >/dev/null
"$aws" s3api put-bucket-versioning --bucket kept --versioning-configuration Status=Enabled
version=$("$aws" s3api put-object --bucket kept --key page --body docs/s3.md --query VersionId --output text)
"$aws" s3 rm --quiet s3://kept/page
"$aws" s3api get-object --bucket kept --key page --version-id "$version" "$dir/version" >/dev/null
cmp docs/s3.md "$dir/version"
echo "ok      the AWS CLI"

# Objects by the library, beside the gateway.
refused() { if "$@" 2>"$dir/refused"; then echo "FAILED  this was done: $*"; exit 1; fi; }
"$ashlar" object mb native
refused "$ashlar" object mb native
"$ashlar" object put "$dir/large" native/a/large
"$aws" s3 cp --quiet s3://native/a/large - | cmp - "$dir/large"
refused "$ashlar" object put --if-absent docs/s3.md s3://native/a/large
"$ashlar" object put docs/s3.md native/b
etag=$("$ashlar" object stat --json native/b | sed -n 's/.*"etag":"\([^"]*\)".*/\1/p')
refused "$ashlar" object put --if-match other docs/s3.md native/b
"$ashlar" object put --if-match "$etag" docs/posix.md native/b
"$ashlar" object get native/b - | cmp - docs/posix.md
"$ashlar" object get native/a/large "$dir/native"
cmp "$dir/large" "$dir/native"
refused "$ashlar" object get native/b "$dir/native"
[ "$("$ashlar" object ls native | sed 's/.* //' | paste -sd,)" = a/,b ]
[ "$("$ashlar" object ls -r native | sed 's/.* //' | paste -sd,)" = a/large,b ]
"$venv/bin/python" - "$("$ashlar" object presign native/b)" "$("$ashlar" object presign --method PUT native/'c d')" <<'END'
import sys, urllib.request
assert urllib.request.urlopen(sys.argv[1]).read() == open("docs/posix.md", "rb").read()
urllib.request.urlopen(urllib.request.Request(sys.argv[2], data=b"presigned", method="PUT"))
END
[ "$("$ashlar" object get 'native/c d' -)" = presigned ]
refused "$ashlar" object rb native
"$ashlar" object rm native/b
"$ashlar" object rm -r native/
"$ashlar" object rb native
echo "ok      ashlar object"

# Last, because its locked buckets cannot be removed.
"$venv/bin/python" testing/s3/s3-versions.py "$ashlar"
