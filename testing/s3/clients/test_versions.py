"""Versions of objects, and snapshots of buckets."""

from s3_calls import new_bucket, read, refused, set_versioning
from s3_versions import LARGE, history, post_form, put, set_policy


def test_overwrite_keeps_versions(cluster, s3, other):
    bucket = new_bucket(s3)
    assert "VersionId" not in s3.put_object(Bucket=bucket, Key="k", Body=b"before")
    refused(400, "MalformedXML", set_versioning, s3, bucket, "On")
    refused(501, "NotImplemented", s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled", "MFADelete": "Enabled"})
    refused(403, "AccessDenied", other.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    set_versioning(s3, bucket, "Enabled")
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    first, second = put(s3, bucket, "k", LARGE, Metadata={"n": "1"}), put(s3, bucket, "k", b"second")
    assert history(s3, bucket) == [("k", second["VersionId"]), ("k", first["VersionId"]), ("k", "null")]
    assert (read(s3, **first), read(s3, **second), read(s3, Bucket=bucket, Key="k", VersionId="null")) == (LARGE, b"second", b"before")
    assert read(s3, **first, Range="bytes=1-3") == LARGE[1:4] and s3.head_object(**first)["Metadata"] == {"n": "1"}
    assert s3.head_object(Bucket=bucket, Key="k")["VersionId"] == second["VersionId"]
    attributes = s3.get_object_attributes(**first, ObjectAttributes=["ObjectSize"])
    assert (attributes["ObjectSize"], attributes["VersionId"]) == (len(LARGE), first["VersionId"])
    refused(404, "NoSuchVersion", s3.get_object, **{**first, "Key": "another"})
    refused(404, "NoSuchVersion", s3.get_object, Bucket=bucket, Key="another", VersionId="null")
    refused(412, "PreconditionFailed", put, s3, bucket, "k", IfNoneMatch="*")
    assert s3.delete_object(**second)["VersionId"] == second["VersionId"]
    assert read(s3, Bucket=bucket, Key="k") == LARGE
    refused(404, "NoSuchVersion", s3.get_object, **second)
    s3.delete_object(**second)
    refused(501, "NotImplemented", s3.rename_object, Bucket=bucket, Key="moved", RenameSource="k")
    cluster.cli("fs", "rm", f"/s3/{bucket}/k", succeeds=False)


def test_delete_marker_hides_object(s3):
    bucket = new_bucket(s3, "Enabled")
    version = put(s3, bucket, "d/k", b"1")
    deleted = s3.delete_object(Bucket=bucket, Key="d/k")
    assert deleted["DeleteMarker"]
    marker = {**version, "VersionId": deleted["VersionId"]}
    headers = refused(404, "NoSuchKey", s3.get_object, Bucket=bucket, Key="d/k")["ResponseMetadata"]["HTTPHeaders"]
    assert (headers["x-amz-delete-marker"], headers["x-amz-version-id"]) == ("true", marker["VersionId"])
    headers = refused(405, "MethodNotAllowed", s3.get_object, **marker)["ResponseMetadata"]["HTTPHeaders"]
    assert headers["x-amz-delete-marker"] == "true" and headers["last-modified"]
    refused(405, "405", s3.head_object, **marker)
    refused(400, "InvalidRequest", s3.copy_object, Bucket=bucket, Key="copy", CopySource=marker)
    assert s3.list_objects_v2(Bucket=bucket, Delimiter="/")["KeyCount"] == 0
    listed = s3.list_object_versions(Bucket=bucket)
    assert [item["IsLatest"] for item in listed["DeleteMarkers"] + listed["Versions"]] == [True, False]
    refused(409, "BucketNotEmpty", s3.delete_bucket, Bucket=bucket)
    assert s3.delete_object(**marker)["DeleteMarker"] and read(s3, Bucket=bucket, Key="d/k") == b"1"
    [created] = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "d/k"}]})["Deleted"]
    assert created["DeleteMarker"] and "VersionId" not in created
    ids = [created["DeleteMarkerVersionId"], version["VersionId"]]
    removed = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "d/k", "VersionId": one} for one in ids]})["Deleted"]
    assert removed == [{**created, "VersionId": ids[0]}, {"Key": "d/k", "VersionId": ids[1]}], removed
    s3.delete_bucket(Bucket=bucket)


def test_malformed_version_id_is_invalid(s3):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    version = put(s3, bucket, "k", b"kept")
    malformed = {**version, "VersionId": "made-up"}
    for call in [s3.get_object, s3.delete_object, s3.get_object_tagging, s3.get_object_acl, s3.get_object_retention, s3.get_object_legal_hold]:
        refused(400, "InvalidArgument", call, **malformed)
    refused(400, "400", s3.head_object, **malformed)
    refused(400, "InvalidArgument", s3.copy_object, Bucket=bucket, Key="copy", CopySource=malformed)
    [error] = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": "made-up"}]})["Errors"]
    assert (error["Code"], error["VersionId"]) == ("NoSuchVersion", "made-up")
    assert history(s3, bucket) == [("k", version["VersionId"])]


def test_form_upload_returns_its_version(s3):
    bucket = new_bucket(s3, "Enabled")
    rule = {"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 9}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    response = post_form(s3, bucket, "k", b"posted")
    assert response.status == 204 and 'rule-id="all"' in response.headers["x-amz-expiration"]
    put(s3, bucket, "k", b"newer")
    assert read(s3, Bucket=bucket, Key="k", VersionId=response.headers["x-amz-version-id"]) == b"posted"


def test_suspended_bucket_replaces_null_version(s3):
    bucket = new_bucket(s3, "Enabled")
    kept = put(s3, bucket, "k", b"kept")
    set_versioning(s3, bucket, "Suspended")
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Suspended"
    put(s3, bucket, "k", b"1")
    assert read(s3, **put(s3, bucket, "k", b"2")) == b"2"
    assert history(s3, bucket) == [("k", "null"), ("k", kept["VersionId"])]
    deleted = s3.delete_object(Bucket=bucket, Key="k")
    assert (deleted["DeleteMarker"], deleted["VersionId"]) == (True, "null")
    assert history(s3, bucket) == [("k", "null"), ("k", kept["VersionId"])]
    s3.delete_object(Bucket=bucket, Key="k", VersionId="null")
    assert read(s3, Bucket=bucket, Key="k") == b"kept"


def test_version_listing_pages_in_order(s3):
    bucket = new_bucket(s3, "Enabled")
    expected: list[tuple[str, str]] = []
    for key in ["z", "b/2", "b/1", "a"]:
        expected.insert(0, (key, put(s3, bucket, key)["VersionId"]))
        expected.insert(0, (key, s3.delete_object(Bucket=bucket, Key=key)["VersionId"]))
        if key != "b/1":
            expected.insert(0, (key, put(s3, bucket, key)["VersionId"]))
    assert history(s3, bucket) == expected and history(s3, bucket, Prefix="b/") == expected[3:8]
    assert history(s3, bucket, KeyMarker="a") == expected[3:]
    for at, (key, version) in enumerate(expected):
        assert history(s3, bucket, KeyMarker=key, VersionIdMarker=version, MaxKeys=2) == expected[at + 1:at + 3], at
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": 1})
    items = [item for page in pages for kind in ["Versions", "DeleteMarkers", "CommonPrefixes"] for item in page.get(kind, [])]
    assert [item.get("Key") or item["Prefix"] for item in items] == ["a"] * 3 + ["b/"] + ["z"] * 3, items
    refused(400, "InvalidArgument", s3.list_object_versions, Bucket=bucket, KeyMarker="a", VersionIdMarker="made-up")


def test_noncurrent_version_can_be_copied_and_tagged(s3, other):
    bucket = new_bucket(s3, ObjectOwnership="ObjectWriter")
    versions = [(put(s3, bucket, "k", LARGE[::-1]), LARGE[::-1])]
    set_versioning(s3, bucket, "Enabled")
    versions += [(put(s3, bucket, "k", body), body) for body in [LARGE, b"small"]]
    put(s3, bucket, "k", b"current")
    for old, body in versions:
        tags = [{"Key": "id", "Value": old["VersionId"]}]
        assert s3.put_object_tagging(**old, Tagging={"TagSet": tags})["VersionId"] == old["VersionId"]
        tagged = s3.get_object_tagging(**old)
        assert (tagged["TagSet"], tagged["VersionId"]) == (tags, old["VersionId"])
        assert s3.get_object_tagging(Bucket=bucket, Key="k")["TagSet"] == []
        s3.delete_object_tagging(**old)
        s3.put_object_acl(**old, ACL="authenticated-read")
        assert len(s3.get_object_acl(**old)["Grants"]) == 2 and read(other, **old) == body
        refused(403, "AccessDenied", other.get_object, Bucket=bucket, Key="k")
        copied = s3.copy_object(Bucket=bucket, Key="k", CopySource=old)
        assert copied["CopySourceVersionId"] == old["VersionId"] != copied["VersionId"] and read(s3, Bucket=bucket, Key="k") == body
        upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]}
        part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=old)
        assert part["CopySourceVersionId"] == old["VersionId"]
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
        [completed] = {s3.complete_multipart_upload(**upload, MultipartUpload=parts)["VersionId"] for _ in range(2)}
        assert read(s3, Bucket=bucket, Key="parts", VersionId=completed) == body


def test_policy_decides_by_named_version(s3, other):
    bucket = new_bucket(s3, "Enabled")
    secret, public = put(s3, bucket, "k", b"secret"), put(s3, bucket, "k", b"public", Tagging="public=yes")
    set_policy(s3, bucket, ("Allow", "GetObject DeleteObject", "/*"))
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.delete_object, **secret)
    refused(403, "AccessDenied", other.list_object_versions, Bucket=bucket)
    set_policy(s3, bucket, ("Allow", "GetObjectVersion", "/*", {"StringEquals": {"s3:ExistingObjectTag/public": "yes"}}),
               ("Allow", "PutObject", "/*"), ("Allow", "ListBucketVersions", ""),
               ("Deny", "DeleteObjectVersion", "/*", {"StringEquals": {"s3:versionid": secret["VersionId"]}}))
    assert read(other, **public) == b"public" and len(other.list_object_versions(Bucket=bucket)["Versions"]) == 2
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.copy_object, Bucket=bucket, Key="copy", CopySource=secret)
    other.copy_object(Bucket=bucket, Key="copy", CopySource=public)
    result = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": one["VersionId"]} for one in [secret, public]]})
    assert [(error["VersionId"], error["Code"]) for error in result["Errors"]] == [(secret["VersionId"], "AccessDenied")]


def test_snapshot_is_read_only_and_obeys_policy(cluster, s3, other):
    bucket = new_bucket(s3)
    for key in ["open", "secret/a"]:
        put(s3, bucket, key, LARGE)
    cluster.cli("fs", "snapshot", "allow", f"/s3/{bucket}")
    cluster.cli("fs", "snapshot", "create", f"/s3/{bucket}", "x")
    put(s3, bucket, "open", b"changed")
    old, secret = {"Bucket": bucket, "Key": ".snapshot/x/open"}, {"Bucket": bucket, "Key": ".snapshot/x/secret/a"}
    assert read(s3, **old) == LARGE
    assert [item["Key"] for item in s3.list_objects_v2(Bucket=bucket, Prefix=".snapshot/x/")["Contents"]] == [old["Key"], secret["Key"]]
    s3.copy_object(Bucket=bucket, Key="open", CopySource=old)
    assert read(s3, Bucket=bucket, Key="open") == LARGE
    writes: list[tuple] = [(s3.put_object, {}), (s3.delete_object, {}), (s3.put_object_tagging, {"Tagging": {"TagSet": []}}),
                           (s3.create_multipart_upload, {}), (s3.copy_object, {"CopySource": secret}), (s3.rename_object, {"RenameSource": "open"})]
    for call, options in writes:
        assert "read-only" in refused(403, "AccessDenied", call, **old, **options)["Error"]["Message"], call.__name__
    set_policy(s3, bucket, ("Allow", "GetObject PutObject", "/*"), ("Allow", "ListBucket", ""), ("Deny", "GetObject", "/secret/*"),
               ("Deny", "ListBucket", "", {"StringLike": {"s3:prefix": "secret/*"}}))
    assert read(other, **old) == LARGE
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.copy_object, Bucket=bucket, Key="copy", CopySource=secret)
    refused(403, "AccessDenied", other.list_objects_v2, Bucket=bucket, Prefix=".snapshot/x/secret/")
