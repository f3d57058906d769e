"""What released gateways cannot enforce: SSE-C in clusters without a master key, and the policies of users and keys."""

import os
import re
import secrets

import pytest
from harness.releases import LAST_RELEASE, RELEASE_0_3, released_program
from s3_calls import read, refused
from s3_cluster import S3Cluster
from s3_probes import policy
from sse_support import customer, listed, new_object, start_upload

KEY = customer(os.urandom(32))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with S3Cluster(tmp_path_factory.mktemp("s3") / "cluster", encrypted=False) as cluster:
        cluster.serve()
        yield cluster


def test_named_keys_need_a_master_key(s3):
    name = new_object(s3)
    refused(501, "NotImplemented", s3.put_object, **name, ServerSideEncryption="AES256")
    refused(501, "NotImplemented", s3.put_bucket_encryption, Bucket=name["Bucket"],
            ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]})


def test_released_gateway_cannot_use_an_upload_or_its_object(cluster, s3):
    released = cluster.client(cluster.start_s3(name="s3-released", program=released_program(RELEASE_0_3)))
    name = new_object(s3)
    other = {**name, "Key": "other"}
    released.put_object(**other, Body=b"plain")
    upload = start_upload(s3, name, **KEY)
    parts = listed(s3.upload_part(**upload, **KEY, PartNumber=1, Body=b"secret"))
    refused(500, "InternalError", released.upload_part, **upload, PartNumber=1, Body=b"plain")
    refused(500, "InternalError", released.upload_part_copy, **upload, PartNumber=1, CopySource=other)
    refused(500, "InternalError", released.complete_multipart_upload, **upload, MultipartUpload=parts)
    s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    refused(403, "AccessDenied", released.get_object, **name)
    refused(403, "AccessDenied", released.copy_object, **other, CopySource=name)
    refused(403, "AccessDenied", released.upload_part_copy, **start_upload(s3, other), PartNumber=1, CopySource=name)
    assert read(s3, **name, **KEY) == b"secret"


@pytest.mark.parametrize("release", [RELEASE_0_3, LAST_RELEASE])
def test_released_gateway_refuses_the_keys_that_a_policy_restricts(cluster, tmp_path, release):
    (file := tmp_path / "policy.json").write_text(policy(("Allow", "*", "*")))
    cluster.run("admin", "s3-policy", "put", "all", file)
    endpoint = cluster.start_s3(name=f"s3-{release}", program=released_program(release))
    cluster.run("admin", "group", "add", group := f"group-{release}")
    cluster.run("admin", "group", "set", group, "--policies=all")
    gid = next(found["gid"] for found in cluster.json("admin", "group", "ls") if found["name"] == group)
    for number, change in enumerate(["", "key", "--policies=all", "--s3-only=true", f"--groups={gid}"]):
        uid = (6000 if release == RELEASE_0_3 else 7000) + number
        cluster.run("admin", "user", "add", name := f"user-{uid}", f"--uid={uid}")
        if change.startswith("--"):
            cluster.run("admin", "user", "set", name, change)
        key = cluster.json("admin", "key", "create", f"--user={name}", *([f"--policy={file}"] if change == "key" else []))
        client = cluster.client(endpoint, (key["access_key"], key["secret_key"]))
        if change:
            refused(403, "InvalidAccessKeyId", client.list_buckets)
        else:
            assert client.list_buckets()["Buckets"] == []


def test_customer_keys_need_cluster_level_4(tmp_path):
    with S3Cluster(tmp_path / "cluster", program=released_program(RELEASE_0_3), encrypted=False) as old:
        old.serve()
        old.cli("object", "mb", "old")
        error = old.aws("s3", "cp", "--sse-c", "--sse-c-key", secrets.token_hex(16), __file__, "s3://old/file", succeeds=False)
        assert re.search(b"NotImplemented.*level 4", error)
