#!/usr/bin/env bash
# Holds the S3 gateway against the clients that people use, see s3-matrix.py. `scripts/tools.sh s3` installs them.
# ASHLAR names the binary; arguments name some clients.
set -euo pipefail
cd "$(dirname "$0")/../.."

. scripts/cluster.sh
need_tool s3-matrix/bin/s3cmd s3 "the matrix of S3 clients"
python=$tools/s3-matrix/bin/python
start_s3_cluster
export AWS_CONFIG_FILE=/dev/null MATRIX_BIN=$tools/s3-debian MATRIX_NODE=$tools/s3-node
begun=$SECONDS
"$python" testing/s3/s3-matrix.py "$@"

# Once more over TLS, through a gateway of its own. Each client is told of the authority in its own way.
start_tls_gateway "$python"
export AWS_ENDPOINT_URL=$tls_endpoint MATRIX_CA=$dir/ca.pem AWS_CA_BUNDLE=$dir/ca.pem SSL_CERT_FILE=$dir/ca.pem \
    NODE_EXTRA_CA_CERTS=$dir/ca.pem
"$python" testing/s3/s3-matrix.py "$@"
echo "the matrix took $((SECONDS - begun)) s, over HTTP and over TLS"
