"""The responses to invalid, oversized and unsupported requests."""

import json
import re

import pytest
from s3_calls import begin_upload, finish_upload, keys, refused
from s3_wire import expect


def test_errors_and_edge_cases_match_amazon(s3, wire, bucket):
    s3.put_object(Bucket=bucket, Key="wrong/a", Body=b"12345")
    refused(400, "InvalidArgument", s3.list_objects_v2, Bucket=bucket, MaxKeys=-1)
    refused(400, "InvalidArgument", s3.list_objects_v2, Bucket=bucket, ContinuationToken="!")
    assert s3.list_objects_v2(Bucket=bucket, Prefix="wrong/", ContinuationToken="")["KeyCount"] == 1
    for listed in [s3.list_objects_v2(Bucket=bucket, MaxKeys=0), s3.list_objects(Bucket=bucket, MaxKeys=0)]:
        assert not listed["IsTruncated"] and not listed.get("Contents") and listed["MaxKeys"] == 0
    status, headers, body = wire.request("GET", f"/{bucket}/wrong/a", headers={"Range": "bytes=5-"})
    assert (status, headers["content-range"]) == (416, "bytes */5") and b"<Code>InvalidRange</Code>" in body
    assert b"<ActualObjectSize>5</ActualObjectSize>" in body
    etag = s3.head_object(Bucket=bucket, Key="wrong/a")["ETag"]
    status, headers, body = wire.request("GET", f"/{bucket}/wrong/a", headers={"If-None-Match": etag})
    assert (status, headers["etag"], body) == (304, etag, b"") and "last-modified" in headers, headers
    status, _, body = wire.request("POST", f"/{bucket}?delete=", b"<Delete><Object>")
    assert status == 400 and b"<Code>MalformedXML</Code>" in body, (status, body)
    refused(400, "MalformedXML", s3.delete_objects, Bucket=bucket, Delete={"Objects": [{"Key": str(at)} for at in range(1001)]})
    quiet = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "wrong/none"}, {"Key": "wrong/.."}], "Quiet": True})
    assert not quiet.get("Deleted") and [error["Code"] for error in quiet["Errors"]] == ["InvalidArgument"], quiet
    for key in ["wrong/\u00fc \u4e2d+%20&=?#", "wrong/'\"<>", "wrong/\U0001f600"]:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == key.encode()
        assert keys(s3, bucket, Prefix=key) == [key]
        s3.copy_object(Bucket=bucket, Key=key, CopySource={"Bucket": bucket, "Key": key}, MetadataDirective="REPLACE")
    head = s3.head_object(Bucket=bucket, Key="wrong/a", VersionId="null")
    assert head["ContentLength"] == 5
    refused(400, "InvalidDigest", s3.put_object, Bucket=bucket, Key="wrong/b", Body=b"1", ContentMD5="rubbish")
    refused(400, "InvalidStorageClass", s3.put_object, Bucket=bucket, Key="wrong/b", Body=b"1", StorageClass="GLACIER")
    s3.put_object(Bucket=bucket, Key="wrong/b", Body=b"1", StorageClass="STANDARD")


@pytest.mark.usefixtures("ranged")
def test_error_names_its_request_and_resource(wire, bucket):
    _, headers, body = expect(wire.request("GET", f"/{bucket}/no/such&key"), 404, "NoSuchKey")
    assert headers["content-type"] == "application/xml" and headers["x-amz-request-id"], headers
    number = re.search(rb"<RequestId>(\w+)</RequestId>", body)[1].decode()
    assert number == headers["x-amz-request-id"] and b"<Resource>/" in body and b"no/such&amp;key</Resource>" in body, body
    status, headers, body = wire.request("HEAD", f"/{bucket}/none")
    assert (status, body) == (404, b"") and headers["x-amz-request-id"]
    for method in ["PATCH", "TRACE", "BREW"]:
        expect(wire.send(method, f"/{bucket}/ranged", {"host": wire.host}), 405, "MethodNotAllowed")
    expect(wire.request("GET", "/NoBucket/k"), 400, "InvalidBucketName")
    expect(wire.request("GET", f"/{bucket}?list-type=2&max-keys=many"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}?list-type=2&max-keys=-1"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}?list-type=2&max-keys=99999999999"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}?list-type=2&continuation-token=!"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}?list-type=2&encoding-type=rot13"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}?versions=&version-id-marker=null"), 400, "InvalidArgument")
    expect(wire.request("GET", f"/{bucket}/ranged?versionId=made-up"), 400, "InvalidArgument")
    expect(wire.request("PUT", f"/{bucket}/copied", headers={"x-amz-copy-source": "rubbish"}), 400, "InvalidArgument")


def test_documents_have_limits(s3, bucket):
    s3.put_object(Bucket=bucket, Key="limits", Metadata={"k": "v" * 2047})
    refused(400, "MetadataTooLarge", s3.put_object, Bucket=bucket, Key="limits", Metadata={"k": "v" * 2048})

    rule = {"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule] * 100})
    refused(400, "MalformedXML", s3.put_bucket_cors, Bucket=bucket, CORSConfiguration={"CORSRules": [rule] * 101})
    long_rule = {**rule, "AllowedOrigins": ["x" * 700]}
    refused(400, "InvalidRequest", s3.put_bucket_cors, Bucket=bucket, CORSConfiguration={"CORSRules": [long_rule] * 100})
    assert len(s3.get_bucket_cors(Bucket=bucket)["CORSRules"]) == 100
    s3.delete_bucket_cors(Bucket=bucket)

    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/none"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy.ljust(20 << 10))
    refused(400, "MalformedPolicy", s3.put_bucket_policy, Bucket=bucket, Policy=policy.ljust((20 << 10) + 1))
    s3.delete_bucket_policy(Bucket=bucket)

    # The longest request that the other limits allow.
    longest = [{"Key": "/".join([f"{at:0204}"] * 5)} for at in range(1000)]
    assert len(s3.delete_objects(Bucket=bucket, Delete={"Objects": longest})["Deleted"]) == 1000
    refused(400, "MaxMessageLengthExceeded", s3.delete_objects, Bucket=bucket, Delete={"Objects": [{"Key": "k" * (2 << 20)}]})
    upload = begin_upload(s3, bucket, "limits")
    refused(400, "MaxMessageLengthExceeded", finish_upload, s3, bucket, "limits", upload, [{"PartNumber": 1, "ETag": "e" * (2 << 20)}])
    s3.abort_multipart_upload(Bucket=bucket, Key="limits", UploadId=upload)


def test_unsupported_features_return_not_implemented(s3, bucket):
    refused(501, "NotImplemented", s3.put_object, Bucket=bucket, Key="k", Body=b"1", ServerSideEncryption="aws:kms:dsse")
    refused(501, "NotImplemented", s3.put_bucket_website, Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    refused(501, "NotImplemented", s3.put_object, Bucket=bucket, Key="k", Body=b"1", IfNoneMatch='"an-etag"')
