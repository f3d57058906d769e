"""SSE-C through boto3, forms and presigned URLs."""

import hashlib
import os
import re
import urllib.parse

import urllib3
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness.wait import wait_until
from s3_calls import deny, read, refused
from s3_cluster import REGION
from sse_support import (
    BLOCK,
    PART,
    SSE,
    assert_not_stored,
    customer,
    customer_headers,
    digest,
    listed,
    md5_etag,
    new_object,
    path_of,
    post,
    spellings,
    start_upload,
    traces,
)

SECRET, OTHER_SECRET = os.urandom(32), os.urandom(32)
KEY, OTHER_KEY = customer(SECRET), customer(OTHER_SECRET)
SOURCE_KEY = customer(SECRET, "CopySource")
NO_KEY: dict = {}
# These contents are only ever stored under a customer key.
SMALL, LARGE = os.urandom(100), os.urandom(BLOCK)


def check_reports(*responses):
    for response in responses:
        assert (response["SSECustomerAlgorithm"], response["SSECustomerKeyMD5"]) == ("AES256", digest("md5", SECRET))
        assert "ServerSideEncryption" not in response


def send(cluster, method, name, headers=None, query=None, body=None):
    """Sends a presigned request whose headers boto3 does not correct."""
    request = AWSRequest(method, f"{cluster.endpoint}/{path_of(name)}?{urllib.parse.urlencode(query or {})}", headers)
    S3SigV4QueryAuth(Credentials(*cluster.key), "s3", REGION).add_auth(request)
    return urllib3.request(method, request.url, headers=headers, body=body)


def test_object_needs_its_key(cluster, s3):
    user = cluster.new_user(4244)
    name = new_object(user)
    for body in b"", SMALL, LARGE:
        put = user.put_object(**name, **KEY, Body=body, ContentMD5=digest("md5", body), ChecksumAlgorithm="SHA256", Metadata={"a": "b"})
        got = user.get_object(**name, **KEY)
        check_reports(put, got, user.head_object(**name, **KEY))
        assert (got["Body"].read(), got["ChecksumSHA256"], got["Metadata"]) == (body, digest("sha256", body), {"a": "b"})
        assert got["ETag"] == put["ETag"] != md5_etag(body)
        for wrong in NO_KEY, OTHER_KEY:
            refused(400, "InvalidRequest", s3.get_object, **name, **wrong)
            refused(400, "400", s3.head_object, **name, **wrong)
            refused(400, "InvalidRequest", s3.get_object_attributes, **name, **wrong, ObjectAttributes=["Checksum"])
    for first, last in (0, 0), (15, 16), (4097, BLOCK - 1):
        assert read(user, **name, **KEY, Range=f"bytes={first}-{last}") == LARGE[first:last + 1]
    refused(400, "BadDigest", user.put_object, **name, **KEY, Body=LARGE, ContentMD5=digest("md5", b""))
    refused(403, "AccessDenied", cluster.new_user(4245).get_object, **name, **KEY)
    for command in ["fs", "cat", f"/s3/{path_of(name)}"], ["object", "get", path_of(name), "-"]:
        assert b"customer key" in cluster.cli(*command, succeeds=False)


def test_management_needs_no_key(cluster, s3):
    name = new_object(s3)
    renamed = {**name, "Key": "renamed"}
    s3.put_object(**name, **KEY, Body=SMALL)
    s3.put_object_tagging(**name, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.rename_object(**renamed, RenameSource=name["Key"])
    assert s3.get_object_tagging(**renamed)["TagSet"] and s3.list_objects_v2(Bucket=name["Bucket"])["Contents"][0]["Size"] == len(SMALL)
    cluster.cli("object", "cp", path_of(renamed), path_of(name))
    s3.delete_object(**renamed)
    assert read(s3, **name, **KEY) == SMALL
    s3.put_object(**name, Body=b"plain")
    assert read(s3, **name) == b"plain"
    refused(400, "InvalidRequest", read, s3, **name, **KEY)
    assert send(cluster, "GET", name, {SSE: "AES256"}).status == 400
    for call in s3.put_object, s3.head_object:
        call(Bucket=name["Bucket"], Key="directory/", **KEY)


def test_malformed_keys_are_refused(cluster, s3):
    name, valid = new_object(s3), customer_headers(SECRET)
    cases = [{header: value for header, value in valid.items() if header != omitted} for omitted in valid]
    cases += [customer_headers(bytes(31)), customer_headers(bytes(33)), {**valid, f"{SSE}-customer-key": "!"},
              {**valid, f"{SSE}-customer-key-md5": digest("md5", b"")}]
    for headers in cases:
        response = send(cluster, "PUT", name, headers, body=SMALL)
        assert response.status == 400 and b"<Code>InvalidArgument<" in response.data, response.data
    refused(400, "InvalidEncryptionAlgorithmError", s3.put_object, **name, **{**KEY, "SSECustomerAlgorithm": "AES128"})
    refused(404, "NoSuchKey", read, s3, **name)


def test_forms_and_urls_carry_keys_and_obey_policies(cluster, s3):
    name, headers = new_object(s3), customer_headers(SECRET)
    deny(s3, name["Bucket"], "s3:PutObject", {"Null": {f"s3:{SSE}-customer-algorithm": "true"}})
    refused(403, "AccessDenied", s3.put_object, **name)
    assert post(s3, name, SMALL, headers).headers[f"{SSE}-customer-key-md5"] == digest("md5", SECRET)
    assert send(cluster, "GET", name, headers).data == SMALL
    assert send(cluster, "PUT", name, query=headers, body=LARGE).status == 200
    for client in s3, cluster.client(signature_version="s3"):
        assert urllib3.request("GET", client.generate_presigned_url("get_object", {**name, **KEY}), headers=headers).data == LARGE
    deny(s3, name["Bucket"], "s3:PutObject", {"Null": {f"s3:{SSE}-customer-algorithm": "false"}})
    assert post(s3, name, SMALL, headers).status == send(cluster, "PUT", name, query=headers, body=SMALL).status == 403


def test_upload_needs_its_key_and_keeps_checksums(s3):
    name, first = new_object(s3), os.urandom(PART + 3)
    s3.put_object(**name, **KEY, Body=LARGE)
    upload = start_upload(s3, name, **KEY, ChecksumAlgorithm="SHA256")
    for wrong in NO_KEY, OTHER_KEY:
        refused(400, "InvalidRequest", s3.upload_part, **upload, **wrong, PartNumber=1, Body=SMALL, ChecksumAlgorithm="SHA256")
        refused(400, "InvalidRequest", s3.upload_part_copy, **upload, **wrong, PartNumber=1, CopySource=name, **SOURCE_KEY)
    refused(400, "InvalidRequest", s3.upload_part, **start_upload(s3, name), **KEY, PartNumber=1, Body=SMALL)
    s3.upload_part(**upload, **KEY, PartNumber=1, Body=SMALL, ChecksumAlgorithm="SHA256")
    parts = [s3.upload_part(**upload, **KEY, PartNumber=1, Body=first, ChecksumAlgorithm="SHA256"),
             s3.upload_part_copy(**upload, **KEY, PartNumber=2, CopySource=name, **SOURCE_KEY)]
    check_reports(*parts)
    checksums = [digest("sha256", body) for body in (first, LARGE)]
    assert [part["ChecksumSHA256"] for part in s3.list_parts(**upload, **KEY)["Parts"]] == checksums
    assert "ChecksumSHA256" not in s3.list_parts(**upload)["Parts"][0]
    refused(400, "InvalidRequest", s3.list_parts, **upload, **OTHER_KEY)
    for wrong in NO_KEY, OTHER_KEY:
        refused(400, "InvalidRequest", s3.complete_multipart_upload, **upload, **wrong, MultipartUpload=listed(*parts))
    composite = digest("sha256", hashlib.sha256(first).digest() + hashlib.sha256(LARGE).digest()) + "-2"
    for _ in range(2):
        done = s3.complete_multipart_upload(**upload, **KEY, MultipartUpload=listed(*parts, fields=("ETag", "ChecksumSHA256")))
        assert done["ChecksumSHA256"] == composite
    assert read(s3, **name, **KEY) == first + LARGE and read(s3, **name, **KEY, PartNumber=2) == LARGE
    assert read(s3, **name, **KEY, Range=f"bytes={PART}-{PART + 9}") == first[-3:] + LARGE[:7]
    attributes = s3.get_object_attributes(**name, **KEY, ObjectAttributes=["ObjectParts"])
    assert [part["ChecksumSHA256"] for part in attributes["ObjectParts"]["Parts"]] == checksums


def test_completion_without_checksums_needs_no_key(s3):
    name = new_object(s3)
    s3.put_bucket_encryption(Bucket=name["Bucket"],
                             ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]})
    upload = start_upload(s3, name, **KEY)
    parts = listed(s3.upload_part(**upload, **KEY, PartNumber=1, Body=SMALL))
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    check_reports(s3.head_object(**name, **KEY))
    assert read(s3, **name, **KEY) == SMALL


def test_copy_adds_changes_and_removes_the_key(s3):
    name, body = new_object(s3), os.urandom(BLOCK)
    copy = {**name, "Key": "copy"}
    s3.put_object(**name, Body=body)
    refused(400, "InvalidRequest", s3.copy_object, **copy, CopySource=name, **SOURCE_KEY)
    check_reports(s3.copy_object(**name, CopySource=name, **KEY))
    s3.copy_object(**name, CopySource=name, **SOURCE_KEY, **OTHER_KEY)
    assert read(s3, **name, **OTHER_KEY) == body
    for wrong in NO_KEY, SOURCE_KEY:
        refused(400, "InvalidRequest", s3.copy_object, **copy, CopySource=name, **wrong)
        refused(400, "InvalidRequest", s3.upload_part_copy, **start_upload(s3, copy), PartNumber=1, CopySource=name, **wrong)
    s3.copy_object(**copy, CopySource=name, **customer(OTHER_SECRET, "CopySource"))
    assert read(s3, **copy, IfMatch=md5_etag(body)) == body


def test_repeated_upload_has_a_new_salt(cluster, s3):
    name, salts = new_object(s3), set()
    for _ in range(2):
        s3.put_object(**name, **KEY, Body=SMALL)
        record = cluster.cli("fs", "getfattr", "--name", "user.s3.sse-c", f"/s3/{path_of(name)}")
        # The salt follows the head of the only segment, which has 100 bytes.
        salts.add(record.split(bytes.fromhex("8183186450"))[1][:16])
    assert len(salts) == 2


def test_versions_keep_their_keys(cluster, s3):
    user = cluster.new_user(4246)
    name = new_object(user)
    user.put_bucket_versioning(Bucket=name["Bucket"], VersioningConfiguration={"Status": "Enabled"})
    old = {**name, "VersionId": user.put_object(**name, **KEY, Body=LARGE)["VersionId"]}
    user.put_object(**name, **OTHER_KEY, Body=SMALL)
    assert read(user, **old, **KEY) == LARGE and read(user, **name, **OTHER_KEY) == SMALL
    cluster.cli("object", "restore", path_of(name))
    user.delete_object(**old)
    assert read(s3, **name, **KEY) == LARGE


def test_snapshots_restores_and_mirrors_keep_objects(cluster, s3):
    bucket, mirrored = new_object(s3)["Bucket"], new_object(s3)["Bucket"]
    bodies = {"small": SMALL, "large": LARGE}
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, **KEY)
    cluster.cli("fs", "snapshot", "allow", f"/s3/{bucket}")
    cluster.cli("fs", "snapshot", "create", f"/s3/{bucket}", "x")
    s3.delete_object(Bucket=bucket, Key="small")
    s3.put_object(Bucket=bucket, Key="large", Body=LARGE, **OTHER_KEY)
    cluster.cli("fs", "snapshot", "restore", f"/s3/{bucket}", "x", "--yes")
    cluster.cli("mirror", f"/s3/{bucket}", "--to", f"{cluster.client_config}:/s3/{mirrored}/copy", "--verify")
    for key, body in bodies.items():
        for place, prefix in (bucket, ".snapshot/x/"), (bucket, ""), (mirrored, "copy/"):
            assert read(s3, Bucket=place, Key=prefix + key, **KEY) == body
            refused(400, "InvalidRequest", read, s3, Bucket=place, Key=prefix + key)


def test_keys_content_and_digests_are_not_stored(cluster, s3):
    """Stays the last test, so that it also finds what the others have left."""
    name = new_object(s3)
    s3.put_object(**name, **KEY, Body=SMALL)
    assert send(cluster, "PUT", name, query=customer_headers(SECRET), body=LARGE).status == 200
    wait_until("the request is logged", lambda: re.search(f"{path_of(name)}.*customer-algorithm", cluster.log("access").read_text()))
    assert b"DEBUG" in cluster.log("s3").read_bytes()
    assert_not_stored(cluster, [*spellings(SECRET), *spellings(hashlib.md5(SECRET).digest()), *traces(SMALL), *traces(LARGE)])
