"""Server-side encryption through the AWS CLI."""

import random
import re
import secrets

import pytest
from harness.wait import wait_until

CONTENT = random.Random(1).randbytes(9_000_000)
KEY = secrets.token_hex(16)


@pytest.fixture(scope="module", autouse=True)
def objects(cluster, tmp_path_factory):
    """Uploads `customer` with a customer key, and copies it to `named` with a named key."""
    file = tmp_path_factory.mktemp("content") / "large"
    file.write_bytes(CONTENT)
    cluster.run("object", "mb", "tool")
    cluster.aws("s3", "cp", "--sse-c", "--sse-c-key", KEY, file, "s3://tool/customer")
    cluster.aws("s3", "cp", "--sse-c-copy-source", "--sse-c-copy-source-key", KEY, "--sse", "aws:kms", "--sse-kms-key-id", "alias/aws/s3",
                "s3://tool/customer", "s3://tool/named")


def test_copy_replaces_a_customer_key_with_a_named_key(cluster):
    assert cluster.aws("s3", "cp", "s3://tool/named", "-") == CONTENT


def test_wrong_master_key_blocks_only_named_keys(cluster, tmp_path):
    """Stays the last test, because it discards the master key."""
    cluster.stop(*reversed(cluster.processes))
    cluster.use_master_key().write_text(secrets.token_hex(32))
    # `start` would wait for a healthy cluster.
    cluster.start_servers()
    wait_until("the datanodes are alive", lambda: cluster.status().get("datanodes", {}).get("alive") == cluster.datanodes)
    cluster.endpoint = cluster.start_s3()
    error = cluster.aws("s3api", "get-object", "--bucket", "tool", "--key", "named", tmp_path / "back", succeeds=False)
    assert re.search(b"ServiceUnavailable.*key", error)
    assert cluster.aws("s3", "cp", "--sse-c", "--sse-c-key", KEY, "s3://tool/customer", "-") == CONTENT
