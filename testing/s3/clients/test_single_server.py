"""`ashlar server`, with the variables of MinIO and its leniency."""

import os
import subprocess
from contextlib import contextmanager

import botocore
import pytest
from harness.commands import ASHLAR
from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until
from s3_calls import keys, read, refused
from s3_wire import RawClient, expect

ROOT = ("minio", "the-root-secret")
VARIABLES = {"MINIO_ROOT_USER": ROOT[0], "MINIO_ROOT_PASSWORD": ROOT[1], "MINIO_DEFAULT_BUCKETS": "private,public:download"}


@contextmanager
def server(directory, **variables):
    """Returns the URL once the health check succeeds."""
    address = f"127.0.0.1:{reserve_ports()}"
    command = [ASHLAR, "server", directory, "--address", address, "--console-address", ":9001"]
    with subprocess.Popen(command, env=os.environ | VARIABLES | variables) as process:
        try:
            check = ["curl", "--noproxy", "*", "--silent", "--fail", f"http://{address}/minio/health/live"]
            wait_until("the server is healthy", lambda: process.poll() is not None or subprocess.call(check) == 0)
            yield f"http://{address}"
        finally:
            process.terminate()
        assert process.wait(TIMEOUT) == 0


def test_data_outlasts_a_restart_and_the_old_key_does_not(cluster, tmp_path):
    with server(tmp_path) as url:
        anonymous = cluster.client(url, signature_version=botocore.UNSIGNED)
        for bucket in ("private", "public"):
            cluster.client(url, ROOT).put_object(Bucket=bucket, Key="key", Body=b"content")
        assert read(anonymous, Bucket="public", Key="key") == b"content"
        refused(403, "AccessDenied", anonymous.get_object, Bucket="private", Key="key")
    with server(tmp_path, ASHLAR_ROOT_KEY="admin", ASHLAR_ROOT_SECRET="another-secret") as url:
        assert read(cluster.client(url, ("admin", "another-secret")), Bucket="private", Key="key") == b"content"
        refused(403, "InvalidAccessKeyId", cluster.client(url, ROOT).list_buckets)


def test_requests_that_only_minio_accepts_work(cluster, tmp_path):
    with server(tmp_path) as url:
        s3, wire = cluster.client(url, ROOT), RawClient(cluster)
        s3.create_bucket(Bucket="other", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
        s3.put_object(Bucket="other", Key="/slash", Body=b"", ACL="public-read", StorageClass="REDUCED_REDUNDANCY")
        refused(501, "NotImplemented", s3.put_object, Bucket="other", Key="a.tar", Body=b"", Metadata={"snowball-auto-extract": "true"})
        assert keys(s3, "other") == ["slash"]
        refused(403, "AccessDenied", cluster.client(url, signature_version=botocore.UNSIGNED).get_object, Bucket="other", Key="slash")
        wire.host = url.removeprefix("http://")
        headers = expect(wire.request("OPTIONS", "/other/key", headers={"origin": "http://app.test", "access-control-request-method": "PUT"}), 200)[1]
        assert headers["access-control-allow-origin"] == "*" and "access-control-allow-credentials" not in headers


@pytest.mark.parametrize(("entry", "variables", "expected"), [
    (".minio.sys", VARIABLES, "ashlar import s3"),
    ("lost+found", {}, "MINIO_ROOT_PASSWORD"),
    ("lost+found", VARIABLES | {"MINIO_DEFAULT_BUCKETS": "Upper"}, "Upper"),
])
def test_wrong_start_is_explained(tmp_path, entry, variables, expected):
    (tmp_path / entry).mkdir()
    done = subprocess.run([ASHLAR, "server", tmp_path, "--address=127.0.0.1:0"], env=os.environ | variables, capture_output=True, text=True,
                          timeout=TIMEOUT, check=False)
    assert done.returncode == 2 and expected in done.stderr, done.stderr
