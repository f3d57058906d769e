"""SSE-S3, SSE-KMS and the default encryption of buckets."""

import base64
import json
import os

import pytest
import urllib3
from s3_calls import deny, read, refused
from sse_support import BLOCK, PART, SSE, assert_not_stored, customer, digest, listed, md5_etag, new_object, path_of, post, start_upload, traces

AES = {"ServerSideEncryption": "AES256"}


def arn(key):
    return f"arn:aws:kms:::key/{key}"


def kms(key):
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": arn(key)}


def check_reports(expected, *responses):
    for index, response in enumerate(responses):
        got = {field: response[field] for field in ("ServerSideEncryption", "SSEKMSKeyId") if field in response}
        assert got == expected, f"response {index}: expected {expected}, got {got}"


def stored_key(cluster, name):
    return json.loads(cluster.cli("object", "stat", "--json", path_of(name)))[0].get("encryption_key")


def set_default(s3, bucket, algorithm, key=None, **options):
    rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm, **({"KMSMasterKeyID": key} if key else {})}, **options}]
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": rules})
    return rules


def default_of(s3, bucket):
    return s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"]


@pytest.fixture(scope="module", autouse=True)
def named_keys(cluster):
    cluster.run("admin", "encryption", "create", "one", "--allow-user", "4242")
    cluster.run("admin", "encryption", "create", "two")


def test_content_and_digests_are_not_stored(cluster, s3):
    name = new_object(s3)
    small, large, part, rejected, under_s3 = (os.urandom(size) for size in (100, BLOCK, BLOCK, 100, BLOCK))
    for body in small, large:
        s3.put_object(**name, Body=body, ContentMD5=digest("md5", body), ChecksumAlgorithm="SHA256", **kms("one"))
    upload = start_upload(s3, name, ChecksumAlgorithm="SHA256", **kms("one"))
    s3.upload_part_copy(**upload, PartNumber=2, CopySource=name, CopySourceRange="bytes=1-999")
    s3.complete_multipart_upload(**upload, MultipartUpload=listed(s3.upload_part(**upload, PartNumber=1, Body=part, ChecksumAlgorithm="SHA256")))
    refused(412, "PreconditionFailed", s3.put_object, **name, Body=rejected, IfNoneMatch="*", ChecksumAlgorithm="SHA256", **kms("one"))
    s3.put_object(**name, Body=under_s3, **AES)
    assert_not_stored(cluster, [under_s3[:24], *(trace for body in (small, large, large[1:1000], part, rejected) for trace in traces(body))])


def test_objects_report_their_encryption(cluster, s3):
    name = new_object(s3)
    for options, key in ({}, None), (AES, "s3"), (kms("one"), "one"):
        for body in b"", b"small", os.urandom(BLOCK):
            put = s3.put_object(**name, Body=body, ChecksumAlgorithm="SHA256", Metadata={"a": "b"}, **options)
            got = s3.get_object(**name, IfMatch=put["ETag"])
            check_reports(options, put, got, s3.head_object(**name))
            assert (got["Body"].read(), got["ChecksumSHA256"], got["Metadata"]) == (body, digest("sha256", body), {"a": "b"})
            assert (put["ETag"] == md5_etag(body)) == (key != "one")
        assert read(s3, **name, Range="bytes=17-70000") == body[17:70001]
        assert stored_key(cluster, name) == key and cluster.cli("object", "get", path_of(name), "-") == body
        s3.put_object(Bucket=name["Bucket"], Key="directory/", **options)


def test_key_ids_have_several_forms(s3):
    name = new_object(s3)
    for key_id in "one", "alias/one", "arn:aws:kms:us-east-2:111122223333:key/one", "arn:aws:kms:us-east-2:111122223333:alias/one":
        check_reports(kms("one"), s3.put_object(**name, ServerSideEncryption="aws:kms", SSEKMSKeyId=key_id))
    context = base64.b64encode(b'{"team": "a"}').decode()
    put = s3.put_object(**name, **kms("s3"), SSEKMSEncryptionContext=context, BucketKeyEnabled=True)
    head = s3.head_object(**name)
    check_reports(kms("s3"), put, head)
    assert put["SSEKMSEncryptionContext"] == context and put["BucketKeyEnabled"] and head["BucketKeyEnabled"]


def test_invalid_requests_store_nothing(s3):
    name = new_object(s3)
    contexts = [base64.b64encode(text).decode() for text in (b"[1]", b'{"a": "%s"}' % (b"x" * 3064))]
    invalid = [{"ServerSideEncryption": "aes256"}, {"ServerSideEncryption": "aws:kms"}, {"SSEKMSKeyId": "one"}, {**AES, "SSEKMSKeyId": "one"},
               {**AES, "SSEKMSEncryptionContext": "e30="}, {**AES, **customer(bytes(32))}, {**kms("one"), **customer(bytes(32))},
               *({**kms("one"), "SSEKMSEncryptionContext": context} for context in ["!", *contexts])]
    for call in s3.put_object, s3.create_multipart_upload:
        for options in invalid:
            refused(400, "InvalidArgument", call, **name, **options)
        for key in "missing", "", "a b/<", "k" * 65, "k" * 2049:
            refused(400, "KMS.NotFoundException", call, **name, **kms(key))
    assert "Contents" not in s3.list_objects_v2(Bucket=name["Bucket"]) and "Uploads" not in s3.list_multipart_uploads(Bucket=name["Bucket"])


def test_bucket_default_applies_to_every_interface(cluster, s3):
    name = new_object(s3)
    bucket = name["Bucket"]
    s3.put_object(**name, Body=b"older")
    for algorithm, key, expected in ("AES256", None, AES), ("aws:kms", arn("one"), kms("one")):
        assert set_default(s3, bucket, algorithm, key, BucketKeyEnabled=True) == default_of(s3, bucket)
        check_reports(expected, s3.copy_object(**name, CopySource=name), s3.put_object(**name, Body=b"new"), s3.head_object(**name))
        cluster.cli("fs", "put", "-", f"/s3/{bucket}/{algorithm}", stdin=b"file")
        check_reports(expected, s3.get_object(Bucket=bucket, Key=algorithm))
    assert s3.head_object(**name)["BucketKeyEnabled"]
    check_reports(kms("one"), s3.put_object(**name, ServerSideEncryption="aws:kms"))
    check_reports(kms("two"), s3.put_object(**name, **kms("two")))
    check_reports(AES, s3.put_object(**name, Body=b"kept", **AES), s3.head_object(**name))
    refused(400, "KMS.NotFoundException", set_default, s3, bucket, "aws:kms", "missing")
    refused(400, "InvalidArgument", set_default, s3, bucket, "AES256", "one")
    refused(400, "MalformedXML", set_default, s3, bucket, "rubbish")
    refused(400, "MalformedXML", s3.put_bucket_encryption, Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": default_of(s3, bucket) * 2})
    refused(400, "MalformedXML", set_default, s3, bucket, "AES256", BlockedEncryptionTypes={"EncryptionType": ["SSE-C", "NONE"]})
    s3.delete_bucket_encryption(Bucket=bucket)
    refused(404, "ServerSideEncryptionConfigurationNotFoundError", default_of, s3, bucket)
    assert read(s3, **name) == b"kept" and stored_key(cluster, name) == "one"
    check_reports({}, s3.put_object(**name))


def test_inherited_key_is_sse_s3(cluster, s3):
    cluster.cli("admin", "policy", "set", "key", "two", "--path", "/s3")
    try:
        user = cluster.new_user(4243)
        name = new_object(user)
        assert default_of(s3, name["Bucket"]) == set_default(user, name["Bucket"], "AES256", BucketKeyEnabled=False)
        user.delete_bucket_encryption(Bucket=name["Bucket"])
        put = user.put_object(**name, Body=b"a")
        check_reports(AES, put, user.head_object(**name))
        assert put["ETag"] == md5_etag(b"a") and stored_key(cluster, name) == "two"
    finally:
        cluster.cli("admin", "policy", "unset", "key", "--path", "/s3")


def test_users_choose_only_their_keys(cluster, s3):
    user = cluster.new_user(4242)
    name = new_object(user)
    bucket = name["Bucket"]
    for options in AES, kms("one"):
        check_reports(options, user.put_object(**name, Body=os.urandom(BLOCK), **options))
    for call, extra in (user.put_object, {}), (user.create_multipart_upload, {}), (user.copy_object, {"CopySource": name}):
        refused(403, "AccessDenied", call, **name, **extra, **kms("two"))
    set_default(user, bucket, "aws:kms", "one")
    refused(403, "AccessDenied", set_default, user, bucket, "aws:kms", "two")
    set_default(s3, bucket, "aws:kms", "two")
    refused(403, "AccessDenied", user.delete_bucket_encryption, Bucket=bucket)
    upload = start_upload(user, name)
    part = user.upload_part(**upload, PartNumber=1, Body=b"part")
    check_reports(kms("two"), user.complete_multipart_upload(**upload, MultipartUpload=listed(part)), user.put_object(**name, Body=bytes(BLOCK)))
    assert read(user, **name) == bytes(BLOCK)
    refused(403, "AccessDenied", set_default, user, new_object(s3)["Bucket"], "AES256")


def test_copy_onto_itself_changes_encryption(cluster, s3):
    name = new_object(s3)
    for body in b"small", os.urandom(BLOCK):
        s3.put_object(**name, Body=body, Metadata={"a": "b"}, Tagging="t=1")
        for options in AES, AES, kms("s3"), kms("one"), kms("one"), AES, kms("two"):
            copy = s3.copy_object(**name, CopySource=name, **options)
            got = s3.get_object(**name)
            check_reports(options, copy, got)
            assert (got["Body"].read(), got["Metadata"], got["TagCount"]) == (body, {"a": "b"}, 1)
            assert (got["ETag"] == md5_etag(body)) == (options == AES)
        refused(400, "InvalidRequest", s3.copy_object, **name, CopySource=name)
        plain = {**name, "Key": "plain"}
        check_reports({}, s3.copy_object(**plain, CopySource=name))
        assert read(s3, **plain) == body and (stored_key(cluster, name), stored_key(cluster, plain)) == ("two", None)


@pytest.mark.parametrize("default", [None, "s3"])
def test_change_of_metadata_keeps_a_chosen_key(cluster, s3, default):
    owner = cluster.new_user(4250 + bool(default))
    name, body = new_object(owner), os.urandom(BLOCK)
    if default:
        set_default(owner, name["Bucket"], "AES256")
    # The owner may not choose this key.
    upload = start_upload(s3, name, **kms("two"))
    s3.complete_multipart_upload(**upload, MultipartUpload=listed(s3.upload_part(**upload, PartNumber=1, Body=body)))
    for content_type in "text/csv", "text/plain":
        copy = owner.copy_object(**name, CopySource=name, MetadataDirective="REPLACE", ContentType=content_type)
        got = owner.get_object(**name)
        check_reports(kms("two"), copy, got)
        assert (got["Body"].read(), got["ContentType"], stored_key(cluster, name)) == (body, content_type, "two")


def test_upload_keeps_its_key(s3):
    name, body = new_object(s3), os.urandom(PART)
    s3.put_object(**name, Body=body, **kms("one"))
    for options in kms("one"), AES:
        target = new_object(s3)
        upload = start_upload(s3, target, **options)
        set_default(s3, target["Bucket"], "aws:kms", "two")
        parts = [s3.upload_part_copy(**upload, PartNumber=1, CopySource=name), s3.upload_part(**upload, PartNumber=2, Body=b"tail")]
        completions = [s3.complete_multipart_upload(**upload, MultipartUpload=listed(*parts)) for _ in range(2)]
        check_reports(options, *parts, *completions, s3.head_object(**target, PartNumber=2))
        assert read(s3, **target) == body + b"tail" and (parts[1]["ETag"] == md5_etag(b"tail")) == (options == AES)


def test_versions_snapshots_and_renames_keep_content(cluster, s3):
    name, body = new_object(s3), os.urandom(BLOCK)
    bucket = name["Bucket"]
    cluster.cli("fs", "mkdir", f"/s3/{bucket}/zone")
    cluster.cli("admin", "policy", "set", "key", "two", "--path", f"/s3/{bucket}/zone")
    s3.put_object(**name, Body=body, Metadata={"a": "b"})
    s3.rename_object(Bucket=bucket, Key="zone/moved", RenameSource=name["Key"])
    moved = s3.get_object(Bucket=bucket, Key="zone/moved")
    check_reports(kms("two"), moved)
    assert (moved["Body"].read(), moved["Metadata"]) == (body, {"a": "b"}) and moved["ETag"] != md5_etag(body)
    refused(404, "NoSuchKey", read, s3, **name)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    cluster.cli("object", "put", "--encryption-key", "one", "-", path_of(name), stdin=body)
    version = s3.head_object(**name)["VersionId"]
    cluster.cli("fs", "snapshot", "allow", f"/s3/{bucket}")
    cluster.cli("fs", "snapshot", "create", f"/s3/{bucket}", "x")
    s3.put_object(**name)
    for source in {**name, "VersionId": version}, {**name, "Key": ".snapshot/x/object"}:
        check_reports(kms("one"), s3.head_object(**source))
        s3.copy_object(Bucket=bucket, Key="zone/copy", CopySource=source)
        assert read(s3, **source) == read(s3, Bucket=bucket, Key="zone/copy") == body
    cluster.cli("object", "restore", path_of(name))
    assert read(s3, **name) == body and stored_key(cluster, name) == "one"


def test_rename_between_keys_keeps_a_file_private(cluster, s3):
    name = new_object(s3)
    bucket, moved = name["Bucket"], f"/s3/{name['Bucket']}/zone/moved"
    cluster.cli("fs", "mkdir", f"/s3/{bucket}/zone")
    cluster.cli("admin", "policy", "set", "key", "two", "--path", f"/s3/{bucket}/zone")
    s3.put_object(**name, Body=b"private", Tagging="t=1")
    cluster.cli("fs", "chown", "1500:1501", f"/s3/{path_of(name)}")
    cluster.cli("fs", "chmod", "640", f"/s3/{path_of(name)}")
    [before] = json.loads(cluster.cli("fs", "stat", "--json", f"/s3/{path_of(name)}"))
    s3.rename_object(Bucket=bucket, Key="zone/moved", RenameSource=name["Key"])
    [after] = json.loads(cluster.cli("fs", "stat", "--json", moved))
    assert all(after[field] == before[field] for field in ("uid", "gid", "mode")) and after["encryption_key"] == "two"
    assert s3.get_object(Bucket=bucket, Key="zone/moved")["TagCount"] == 1


def test_policy_requires_a_key(s3):
    name = new_object(s3)
    deny(s3, name["Bucket"], "s3:PutObject", {"Null": {f"s3:{SSE}": "true"}})
    url = s3.generate_presigned_url("put_object", {**name, "ServerSideEncryption": ""})
    assert urllib3.request("PUT", url, body=b"a", headers={SSE: ""}).status == 403
    older = start_upload(s3, name, **AES)
    deny(s3, name["Bucket"], "s3:PutObject", {"StringNotEquals": {f"s3:{SSE}": "aws:kms"}}, {"ArnNotEquals": {f"s3:{SSE}-aws-kms-key-id": arn("one")}})
    refused(403, "AccessDenied", s3.upload_part, **older, PartNumber=1)
    for options in {}, AES, kms("two"):
        for call in s3.put_object, s3.create_multipart_upload:
            refused(403, "AccessDenied", call, **name, **options)
    upload = start_upload(s3, name, ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/one")
    parts = listed(s3.upload_part(**upload, PartNumber=1, Body=b"part"))
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    headers = {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": arn("one")}
    assert (post(s3, name, b"form", {}).status, post(s3, name, b"form", {}, headers).status) == (403, 400)
    url = s3.generate_presigned_url("put_object", {**name, **kms("one")})
    for response in post(s3, name, b"form", headers), urllib3.request("PUT", url, body=b"url", headers=headers):
        assert {header: response.headers.get(header) for header in headers} == headers, response.data
    assert urllib3.request("GET", s3.generate_presigned_url("get_object", name)).data == b"url"


def test_policy_spells_a_key_like_a_request(s3):
    name = new_object(s3)
    for key_id in "arn:aws:kms:eu-west-1:123456789012:key/one", "alias/one":
        deny(s3, name["Bucket"], "s3:PutObject", {"StringEquals": {f"s3:{SSE}-aws-kms-key-id": key_id}})
        refused(403, "AccessDenied", s3.put_object, **name, **kms("one"))
        s3.put_object(**name, **kms("two"))


def test_policy_matches_every_name_of_a_key(cluster, s3):
    cluster.cli("admin", "encryption", "alias", "one", "uno")
    name = new_object(s3)
    for in_policy, in_request in ("one", "uno"), ("uno", "one"):
        deny(s3, name["Bucket"], "s3:PutObject", {"StringEquals": {f"s3:{SSE}-aws-kms-key-id": arn(in_policy)}})
        refused(403, "AccessDenied", s3.put_object, **name, **kms(in_request))
        deny(s3, name["Bucket"], "s3:PutObject", {"StringNotEquals": {f"s3:{SSE}-aws-kms-key-id": arn(in_policy)}})
        refused(403, "AccessDenied", s3.put_object, **name, **kms("two"))
        check_reports(kms("one"), s3.put_object(**name, Body=os.urandom(BLOCK), **kms(in_request)))
        upload = start_upload(s3, name, **kms(in_request))
        check_reports(kms("one"), s3.complete_multipart_upload(**upload, MultipartUpload=listed(s3.upload_part(**upload, PartNumber=1, Body=b"part"))))


def test_required_key_binds_objects_uploads_and_the_default(cluster, s3):
    user = cluster.new_user(4244)
    name = new_object(user)
    bucket = name["Bucket"]
    earlier = start_upload(user, name, **kms("s3"))
    parts = listed(user.upload_part(**earlier, PartNumber=1, Body=b"part"))
    cluster.cli("admin", "policy", "set", "key", "two", "--require", "--path", f"/s3/{bucket}")
    refused(403, "AccessDenied", user.complete_multipart_upload, **earlier, MultipartUpload=parts)
    for options in {}, AES, kms("two"):
        user.put_object(**name, **options)
        assert stored_key(cluster, name) == "two"
    for call, extra in (user.put_object, {}), (user.create_multipart_upload, {}), (user.copy_object, {"CopySource": name}):
        refused(403, "AccessDenied", call, **name, **extra, **kms("s3"))
    refused(403, "AccessDenied", set_default, user, bucket, "AES256")
    refused(403, "AccessDenied", user.delete_bucket_encryption, Bucket=bucket)
    set_default(user, bucket, "aws:kms", "two")


def test_bucket_blocks_new_objects_with_customer_keys(s3):
    def block(kind):
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [{"BlockedEncryptionTypes": {"EncryptionType": [kind]}}]})

    name, key = new_object(s3), customer(os.urandom(32))
    bucket = name["Bucket"]
    s3.put_object(**name, Body=b"earlier", **key)
    block("SSE-C")
    set_default(s3, bucket, "aws:kms", "one")
    assert default_of(s3, bucket)[0]["BlockedEncryptionTypes"] == {"EncryptionType": ["SSE-C"]}
    s3.put_object(Bucket=bucket, Key="source")
    for call, extra in (s3.put_object, {}), (s3.create_multipart_upload, {}), (s3.copy_object, {"CopySource": f"{bucket}/source"}):
        refused(403, "AccessDenied", call, **name, **extra, **key)
    assert read(s3, **name, **key) == b"earlier"
    block("NONE")
    s3.put_object(**name, **key)
    assert default_of(s3, bucket)[0]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"] == arn("one")
    block("SSE-C")
    s3.delete_bucket_encryption(Bucket=bucket)
    s3.put_object(**name, **key)


def test_unusable_key_blocks_only_its_content(cluster, s3):
    cluster.cli("admin", "encryption", "create", "brief")
    name = new_object(s3)
    bucket = name["Bucket"]
    for key in "object", "replaced", "deleted":
        s3.put_object(Bucket=bucket, Key=key, Body=b"content", **kms("brief"))
    upload = start_upload(s3, {**name, "Key": "upload"}, **kms("brief"))
    deny(s3, bucket, "s3:GetObject", {"StringEquals": {"s3:ExistingObjectTag/a": "b"}})
    cluster.cli("admin", "encryption", "disable", "brief")
    calls = [(s3.get_object, name), (s3.put_object, {**name, **kms("brief")}), (s3.upload_part, {**upload, "PartNumber": 1}),
             (s3.copy_object, {**name, "Key": "copy", "CopySource": name})]
    for call, parameters in calls:
        refused(400, "KMS.DisabledException", call, **parameters)
    s3.put_object(Bucket=bucket, Key="replaced")
    s3.delete_object(Bucket=bucket, Key="deleted")
    assert [item["Size"] for item in s3.list_objects_v2(Bucket=bucket)["Contents"]] == [7, 0]
    assert len(s3.list_multipart_uploads(Bucket=bucket)["Uploads"]) == 1
    s3.abort_multipart_upload(**upload)
    cluster.cli("admin", "encryption", "enable", "brief")
    assert read(s3, **name) == b"content"
    cluster.cli("admin", "encryption", "disable", "brief")
    cluster.cli("admin", "encryption", "destroy", "brief", "--yes")
    refused(400, "KMS.KMSInvalidStateException", read, s3, **name)
    s3.delete_object(**name)
