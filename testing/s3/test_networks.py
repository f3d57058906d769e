"""The addresses that a gateway serves without TLS."""

import os

import pytest
from harness.commands import run
from s3_cluster import S3Cluster

GATEWAY, LISTED, UNLISTED = "10.77.0.1", "10.77.0.2", "10.77.0.3"
SIGNED = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]

pytestmark = pytest.mark.skipif(not os.environ.get("ASHLAR_ISOLATED"), reason="no network namespace can be created")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    for address in GATEWAY, LISTED, UNLISTED:
        run("ip", "address", "replace", f"{address}/32", "dev", "lo")
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster", nodes=1) as cluster:
        cluster.serve({"ASHLAR_S3__PLAIN_FROM": LISTED}, listen=f"{GATEWAY}:9000")
        yield cluster


def get(cluster, source, path, *options):
    return run("curl", "--silent", "--noproxy", "*", "--interface", source, *options, cluster.endpoint + path)


def test_only_listed_networks_are_served(cluster):
    signed = [*SIGNED, "--user", ":".join(cluster.key)]
    assert "ListAllMyBucketsResult" in get(cluster, LISTED, "/", *signed)
    assert "not listed in plain_from" in get(cluster, UNLISTED, "/", *signed)
    assert "ok" in get(cluster, UNLISTED, "/-/health")


def test_customer_key_needs_tls(cluster):
    options = [*SIGNED, "--user", ":".join(cluster.key), "--header", "x-amz-server-side-encryption-customer-key: a"]
    assert "over a secure connection" in get(cluster, LISTED, "/", *options)


def test_metrics_need_an_access_key(cluster):
    assert "AccessDenied" in get(cluster, LISTED, "/-/metrics")
    assert "SignatureDoesNotMatch" in get(cluster, LISTED, "/-/metrics", "--user", f"{cluster.key[0]}:another")
    assert "# EOF" in get(cluster, LISTED, "/-/metrics", "--user", ":".join(cluster.key))
