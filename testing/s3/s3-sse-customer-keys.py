#!/usr/bin/env python3
"""Tests SSE-C through boto3, forms and presigned URLs."""

import hashlib
import os
import urllib.parse

import boto3
import claims
import urllib3
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from sse_support import (
    BLOCK,
    DIRECTORY,
    PART,
    SSE,
    ashlar,
    assert_not_stored,
    connect,
    customer,
    customer_headers,
    deny,
    digest,
    listed,
    md5_etag,
    new_object,
    new_user,
    path_of,
    post,
    read,
    refused,
    s3,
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


def send(method, name, headers=None, query=None, body=None):
    """Sends a presigned request whose headers boto3 does not correct."""
    request = AWSRequest(method, f"{s3.meta.endpoint_url}/{path_of(name)}?{urllib.parse.urlencode(query or {})}", headers)
    S3SigV4QueryAuth(boto3.Session().get_credentials(), "s3", s3.meta.region_name).add_auth(request)
    return urllib3.request(method, request.url, headers=headers, body=body)


def object_needs_its_key():
    user = new_user(4244)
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
    refused(403, "AccessDenied", new_user(4245).get_object, **name, **KEY)
    for command in ["fs", "cat", f"/s3/{path_of(name)}"], ["object", "get", path_of(name), "-"]:
        assert b"customer key" in ashlar(*command, succeeds=False)


def management_needs_no_key():
    name = new_object()
    renamed = {**name, "Key": "renamed"}
    s3.put_object(**name, **KEY, Body=SMALL)
    s3.put_object_tagging(**name, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.rename_object(**renamed, RenameSource=name["Key"])
    assert s3.get_object_tagging(**renamed)["TagSet"] and s3.list_objects_v2(Bucket=name["Bucket"])["Contents"][0]["Size"] == len(SMALL)
    ashlar("object", "cp", path_of(renamed), path_of(name))
    s3.delete_object(**renamed)
    assert read(**name, **KEY) == SMALL
    s3.put_object(**name, Body=b"plain")
    assert read(**name) == b"plain"
    refused(400, "InvalidRequest", read, **name, **KEY)
    assert send("GET", name, {SSE: "AES256"}).status == 400
    for call in s3.put_object, s3.head_object:
        call(Bucket=name["Bucket"], Key="directory/", **KEY)


def repeated_upload_has_a_new_salt():
    name, salts = new_object(), set()
    for _ in range(2):
        s3.put_object(**name, **KEY, Body=SMALL)
        record = ashlar("fs", "getfattr", "--name", "user.s3.sse-c", f"/s3/{path_of(name)}")
        # The salt follows the head of the only segment, which has 100 bytes.
        salts.add(record.split(bytes.fromhex("8183186450"))[1][:16])
    assert len(salts) == 2


def malformed_keys_are_refused():
    name, valid = new_object(), customer_headers(SECRET)
    cases = [{header: value for header, value in valid.items() if header != omitted} for omitted in valid]
    cases += [customer_headers(bytes(31)), customer_headers(bytes(33)), {**valid, f"{SSE}-customer-key": "!"},
              {**valid, f"{SSE}-customer-key-md5": digest("md5", b"")}]
    for headers in cases:
        response = send("PUT", name, headers, body=SMALL)
        assert response.status == 400 and b"<Code>InvalidArgument<" in response.data, response.data
    refused(400, "InvalidEncryptionAlgorithmError", s3.put_object, **name, **{**KEY, "SSECustomerAlgorithm": "AES128"})
    refused(404, "NoSuchKey", read, **name)


def upload_needs_its_key_and_keeps_checksums():
    name, first = new_object(), os.urandom(PART + 3)
    s3.put_object(**name, **KEY, Body=LARGE)
    upload = start_upload(name, **KEY, ChecksumAlgorithm="SHA256")
    for wrong in NO_KEY, OTHER_KEY:
        refused(400, "InvalidRequest", s3.upload_part, **upload, **wrong, PartNumber=1, Body=SMALL, ChecksumAlgorithm="SHA256")
        refused(400, "InvalidRequest", s3.upload_part_copy, **upload, **wrong, PartNumber=1, CopySource=name, **SOURCE_KEY)
    refused(400, "InvalidRequest", s3.upload_part, **start_upload(name), **KEY, PartNumber=1, Body=SMALL)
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
    assert read(**name, **KEY) == first + LARGE and read(**name, **KEY, PartNumber=2) == LARGE
    assert read(**name, **KEY, Range=f"bytes={PART}-{PART + 9}") == first[-3:] + LARGE[:7]
    attributes = s3.get_object_attributes(**name, **KEY, ObjectAttributes=["ObjectParts"])
    assert [part["ChecksumSHA256"] for part in attributes["ObjectParts"]["Parts"]] == checksums


def completion_without_checksums_needs_no_key():
    name = new_object()
    s3.put_bucket_encryption(Bucket=name["Bucket"],
                             ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]})
    upload = start_upload(name, **KEY)
    parts = listed(s3.upload_part(**upload, **KEY, PartNumber=1, Body=SMALL))
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    check_reports(s3.head_object(**name, **KEY))
    assert read(**name, **KEY) == SMALL


def copy_adds_changes_and_removes_the_key():
    name, body = new_object(), os.urandom(BLOCK)
    copy = {**name, "Key": "copy"}
    s3.put_object(**name, Body=body)
    refused(400, "InvalidRequest", s3.copy_object, **copy, CopySource=name, **SOURCE_KEY)
    check_reports(s3.copy_object(**name, CopySource=name, **KEY))
    s3.copy_object(**name, CopySource=name, **SOURCE_KEY, **OTHER_KEY)
    assert read(**name, **OTHER_KEY) == body
    for wrong in NO_KEY, SOURCE_KEY:
        refused(400, "InvalidRequest", s3.copy_object, **copy, CopySource=name, **wrong)
        refused(400, "InvalidRequest", s3.upload_part_copy, **start_upload(copy), PartNumber=1, CopySource=name, **wrong)
    s3.copy_object(**copy, CopySource=name, **customer(OTHER_SECRET, "CopySource"))
    assert read(**copy, IfMatch=md5_etag(body)) == body


def forms_and_urls_carry_keys_and_obey_policies():
    name, headers = new_object(), customer_headers(SECRET)
    deny(name["Bucket"], "s3:PutObject", {"Null": {f"s3:{SSE}-customer-algorithm": "true"}})
    refused(403, "AccessDenied", s3.put_object, **name)
    assert post(name, SMALL, headers).headers[f"{SSE}-customer-key-md5"] == digest("md5", SECRET)
    assert send("GET", name, headers).data == SMALL
    assert send("PUT", name, query=headers, body=LARGE).status == 200
    for client in s3, connect(signature="s3"):
        assert urllib3.request("GET", client.generate_presigned_url("get_object", {**name, **KEY}), headers=headers).data == LARGE
    deny(name["Bucket"], "s3:PutObject", {"Null": {f"s3:{SSE}-customer-algorithm": "false"}})
    assert post(name, SMALL, headers).status == send("PUT", name, query=headers, body=SMALL).status == 403


def versions_keep_their_keys():
    user = new_user(4246)
    name = new_object(user)
    user.put_bucket_versioning(Bucket=name["Bucket"], VersioningConfiguration={"Status": "Enabled"})
    old = {**name, "VersionId": user.put_object(**name, **KEY, Body=LARGE)["VersionId"]}
    user.put_object(**name, **OTHER_KEY, Body=SMALL)
    assert read(user, **old, **KEY) == LARGE and read(user, **name, **OTHER_KEY) == SMALL
    ashlar("object", "restore", path_of(name))
    user.delete_object(**old)
    assert read(**name, **KEY) == LARGE


def snapshots_restores_and_mirrors_keep_objects():
    bucket, mirrored = new_object()["Bucket"], new_object()["Bucket"]
    bodies = {"small": SMALL, "large": LARGE}
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, **KEY)
    ashlar("fs", "snapshot", "allow", f"/s3/{bucket}")
    ashlar("fs", "snapshot", "create", f"/s3/{bucket}", "x")
    s3.delete_object(Bucket=bucket, Key="small")
    s3.put_object(Bucket=bucket, Key="large", Body=LARGE, **OTHER_KEY)
    ashlar("fs", "snapshot", "restore", f"/s3/{bucket}", "x", "--yes")
    ashlar("mirror", f"/s3/{bucket}", "--to", f"{os.environ['ASHLAR_CONFIG']}:/s3/{mirrored}/copy", "--verify")
    for key, body in bodies.items():
        for place, prefix in (bucket, ".snapshot/x/"), (bucket, ""), (mirrored, "copy/"):
            assert read(Bucket=place, Key=prefix + key, **KEY) == body
            refused(400, "InvalidRequest", read, Bucket=place, Key=prefix + key)


def keys_content_and_digests_are_not_stored():
    assert b"DEBUG" in (DIRECTORY / "gateway.log").read_bytes() and b"customer-algorithm" in (DIRECTORY / "access.log").read_bytes()
    assert_not_stored([*spellings(SECRET), *spellings(hashlib.md5(SECRET).digest()), *traces(SMALL), *traces(LARGE)])


CLAIMS = [object_needs_its_key, management_needs_no_key, malformed_keys_are_refused, forms_and_urls_carry_keys_and_obey_policies,
          upload_needs_its_key_and_keeps_checksums, completion_without_checksums_needs_no_key, copy_adds_changes_and_removes_the_key,
          repeated_upload_has_a_new_salt, versions_keep_their_keys, snapshots_restores_and_mirrors_keep_objects, keys_content_and_digests_are_not_stored]

if __name__ == "__main__":
    claims.run(CLAIMS)
