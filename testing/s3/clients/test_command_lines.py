"""The AWS CLI and `ashlar object`, with files that are compared."""

import json
import random
import shutil
import urllib.request

import pytest
from harness.commands import ASHLAR, CHECKOUT, TOOLS, run
from harness.ports import reserve_ports
from harness.wait import wait_until
from s3_calls import md5

DOCS = CHECKOUT / "docs"
PAGE, OTHER_PAGE = DOCS / "s3.md", DOCS / "posix.md"


@pytest.fixture(scope="module")
def large(tmp_path_factory):
    path = tmp_path_factory.mktemp("content") / "large"
    path.write_bytes(random.Random(1).randbytes(64 << 20))
    return path


def test_aws_cli_syncs_and_removes_a_tree(cluster, tmp_path):
    # The checkout may be edited while the test runs.
    tree = shutil.copytree(DOCS, tmp_path / "tree")
    (tree / "empty").touch()
    (tree / "large").write_bytes(random.Random(2).randbytes(9_000_000))
    cluster.aws("s3", "mb", "s3://tree")
    cluster.aws("s3", "sync", tree, "s3://tree/docs")
    cluster.aws("s3", "sync", "s3://tree/docs", tmp_path / "back")
    run("diff", "-r", tree, tmp_path / "back")
    assert cluster.cli("fs", "cat", "/s3/tree/docs/s3.md") == (tree / "s3.md").read_bytes()
    cluster.cli("fs", "put", "-", "/s3/tree/other", stdin=b"by the other interface")
    assert cluster.aws("s3", "cp", "s3://tree/other", "-") == b"by the other interface"
    url = cluster.aws("s3", "presign", "s3://tree/docs/large").decode().strip()
    assert urllib.request.urlopen(url).read() == (tree / "large").read_bytes()
    cluster.aws("s3", "rm", "--recursive", "s3://tree")
    cluster.aws("s3", "rb", "s3://tree")


def test_aws_cli_copies_a_large_file_in_parts(cluster, bucket, large, tmp_path):
    cluster.aws("s3", "cp", large, f"s3://{bucket}/large")
    cluster.aws("s3", "cp", f"s3://{bucket}/large", tmp_path / "back")
    run("cmp", large, tmp_path / "back")
    assert b"-8" in cluster.aws("s3api", "head-object", "--bucket", bucket, "--key", "large", "--query", "ETag")
    cluster.aws("s3", "cp", f"s3://{bucket}/large", f"s3://{bucket}/copy")
    assert md5(cluster.aws("s3", "cp", f"s3://{bucket}/copy", "-")) == md5(large.read_bytes())


def test_aws_cli_reads_a_version_of_a_deleted_object(cluster, tmp_path):
    cluster.aws("s3", "mb", "s3://kept")
    cluster.aws("s3api", "put-bucket-versioning", "--bucket", "kept", "--versioning-configuration", "Status=Enabled")
    version = json.loads(cluster.aws("s3api", "put-object", "--bucket", "kept", "--key", "page", "--body", PAGE))["VersionId"]
    cluster.aws("s3", "rm", "s3://kept/page")
    cluster.aws("s3api", "get-object", "--bucket", "kept", "--key", "page", f"--version-id={version}", tmp_path / "version")
    run("cmp", PAGE, tmp_path / "version")


def test_quickstart_configures_the_aws_cli(cluster, tmp_path):
    options = [f"--dir={tmp_path}/quick", "--namenodes=1", "--datanodes=1", f"--ports={reserve_ports(4)}", "--s3=127.0.0.1:0"]
    cluster.spawn("quickstart", "quickstart", *options)
    try:
        wait_until("quickstart is ready", lambda: cluster.check() or "ashlar is ready" in cluster.log("quickstart").read_text())
        script = '. quick/s3.env; "$0" --endpoint-url "$AWS_ENDPOINT_URL" s3 mb s3://first'
        run("sh", "-euc", script, TOOLS / "s3-clients/bin/aws", cwd=tmp_path)
        assert "first" in run(ASHLAR, "fs", "ls", "/s3", f"--config={tmp_path}/quick/client.toml")
    finally:
        cluster.kill("quickstart")


def test_object_commands_share_objects_with_the_gateway(cluster, large, tmp_path):
    def listed(*options):
        return [line.split()[-1] for line in cluster.run("object", "ls", *options, "native").splitlines()]

    def presign(*arguments):
        return cluster.cli("object", "presign", *arguments).decode().strip()

    cluster.cli("object", "mb", "native")
    cluster.cli("object", "mb", "native", succeeds=False)
    cluster.cli("object", "put", large, "native/a/large")
    assert md5(cluster.aws("s3", "cp", "s3://native/a/large", "-")) == md5(large.read_bytes())
    cluster.cli("object", "put", "--if-absent", PAGE, "s3://native/a/large", succeeds=False)
    cluster.cli("object", "put", PAGE, "native/b")
    etag = cluster.json("object", "stat", "native/b")[0]["etag"]
    cluster.cli("object", "put", "--if-match", "other", PAGE, "native/b", succeeds=False)
    cluster.cli("object", "put", "--if-match", etag, OTHER_PAGE, "native/b")
    assert cluster.cli("object", "get", "native/b", "-") == OTHER_PAGE.read_bytes()
    cluster.cli("object", "get", "native/a/large", tmp_path / "back")
    run("cmp", large, tmp_path / "back")
    cluster.cli("object", "get", "native/b", tmp_path / "back", succeeds=False)
    assert (listed(), listed("-r")) == (["a/", "b"], ["a/large", "b"])
    assert urllib.request.urlopen(presign("native/b")).read() == OTHER_PAGE.read_bytes()
    urllib.request.urlopen(urllib.request.Request(presign("--method", "PUT", "native/c d"), data=b"presigned", method="PUT"))
    assert cluster.cli("object", "get", "native/c d", "-") == b"presigned"
    cluster.cli("object", "rb", "native", succeeds=False)
    cluster.cli("object", "rm", "native/b")
    cluster.cli("object", "rm", "-r", "native/")
    cluster.cli("object", "rb", "native")
