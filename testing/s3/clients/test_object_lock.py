"""Retention periods and legal holds."""

import datetime

from s3_calls import new_bucket, read, refused, set_versioning
from s3_versions import DAY, LARGE, history, post_form, put, set_policy

TOMORROW = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + DAY


def retention(mode, until):
    return {"Mode": mode, "RetainUntilDate": until}


def locked(mode):
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": TOMORROW}


def test_event_holds_are_refused(s3):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    version, name = put(s3, bucket, "k"), {"Bucket": bucket, "Key": "k"}
    hold = {**locked("GOVERNANCE"), "ObjectLockEventHold": "ON", "ObjectLockEventHoldDurationDays": 30}
    for call, options in [(s3.put_object, {}), (s3.create_multipart_upload, {}), (s3.copy_object, {"CopySource": version})]:
        refused(501, "NotImplemented", call, **name, **hold, **options)
    assert post_form(s3, bucket, "k", b"", {"x-amz-object-lock-event-hold": "ON"}).status == 501
    refused(501, "NotImplemented", s3.put_object_retention, **version, Retention={**retention("GOVERNANCE", TOMORROW), "EventHold": "ON"})
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1, "DefaultEventHold": {"Days": 30}}}
    refused(400, "MalformedXML", s3.put_object_lock_configuration, Bucket=bucket,
            ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    assert history(s3, bucket) == [("k", version["VersionId"])]


def test_lock_configuration_needs_versioning(s3):
    bucket = new_bucket(s3)

    def configure(**default):
        rule = {"Rule": {"DefaultRetention": default}} if default else {}
        s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", **rule})
        assert s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"] == {"ObjectLockEnabled": "Enabled", **rule}

    old = put(s3, bucket, "old")
    refused(400, "InvalidRequest", put, s3, bucket, "k", **locked("GOVERNANCE"))
    refused(400, "InvalidRequest", s3.get_object_retention, **old)
    refused(400, "InvalidRequest", s3.put_object_legal_hold, **old, LegalHold={"Status": "ON"})
    refused(409, "BucketAlreadyOwnedByYou", s3.create_bucket, Bucket=bucket, ObjectLockEnabledForBucket=True)
    refused(409, "InvalidBucketState", configure)
    set_versioning(s3, bucket, "Enabled")
    refused(400, "MalformedXML", configure, Mode="GOVERNANCE", Days=1, Years=1)
    refused(400, "MalformedXML", configure, Mode="governance", Days=1)
    for period in [{"Days": 0}, {"Years": -1}, {"Years": 101}]:
        refused(400, "InvalidArgument", configure, Mode="GOVERNANCE", **period)
    configure(Mode="GOVERNANCE", Years=1)
    configure(Mode="COMPLIANCE", Days=3)
    refused(409, "InvalidBucketState", set_versioning, s3, bucket, "Suspended")
    version = put(s3, bucket, "k")
    default = s3.get_object_retention(**version)["Retention"]
    assert default["Mode"] == "COMPLIANCE" and abs(default["RetainUntilDate"] - TOMORROW - 2 * DAY) < DAY
    s3.put_object_retention(**version, Retention=default)
    configure()
    refused(403, "AccessDenied", s3.delete_object, **version)
    refused(404, "NoSuchObjectLockConfiguration", s3.get_object_retention, **old)
    s3.delete_object(**old)


def test_retention_protects_version(cluster, s3):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    refused(400, "InvalidArgument", put, s3, bucket, "k", ObjectLockMode="GOVERNANCE")
    refused(400, "InvalidArgument", put, s3, bucket, "k", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=TOMORROW - 2 * DAY)
    refused(400, "InvalidArgument", s3.put_object_retention, **put(s3, bucket, "past"), Retention=retention("GOVERNANCE", TOMORROW - 2 * DAY))
    refused(501, "NotImplemented", put, s3, bucket, "directory/", **locked("GOVERNANCE"))
    strict, governed = put(s3, bucket, "k", b"1", **locked("COMPLIANCE")), put(s3, bucket, "k", b"2", **locked("GOVERNANCE"))
    marker = {**strict, "VersionId": s3.delete_object(Bucket=bucket, Key="k")["VersionId"]}
    refused(405, "MethodNotAllowed", s3.put_object_retention, **marker, Retention=retention("GOVERNANCE", TOMORROW))
    for version, mode in [(strict, "COMPLIANCE"), (governed, "GOVERNANCE")]:
        assert locked(mode).items() <= s3.head_object(**version).items()
        refused(403, "AccessDenied", s3.delete_object, **version)
        s3.put_object_retention(**version, Retention=retention(mode, TOMORROW + DAY))
        refused(403, "AccessDenied", s3.put_object_retention, **version, Retention=retention(mode, TOMORROW))
        assert s3.get_object_retention(**version)["Retention"] == retention(mode, TOMORROW + DAY)
    bypass = {"BypassGovernanceRetention": True}
    refused(403, "AccessDenied", s3.delete_object, **strict, **bypass)
    refused(403, "AccessDenied", s3.put_object_retention, **strict, **bypass, Retention={})
    s3.put_object_retention(**governed, **bypass, Retention=retention("GOVERNANCE", TOMORROW))
    both = {"Objects": [{"Key": "k", "VersionId": one["VersionId"]} for one in [strict, governed]]}
    assert [error["Code"] for error in s3.delete_objects(Bucket=bucket, Delete=both)["Errors"]] == ["AccessDenied"] * 2
    assert [one["VersionId"] for one in s3.delete_objects(Bucket=bucket, Delete=both, **bypass)["Deleted"]] == [governed["VersionId"]]
    cluster.cli("fs", "rm", "-r", f"/s3/{bucket}", succeeds=False)
    assert read(s3, **strict) == b"1"


def test_legal_hold_protects_copies_and_uploads(s3):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    lock = {**locked("GOVERNANCE"), "ObjectLockLegalHoldStatus": "ON"}
    source = put(s3, bucket, "source", LARGE)
    refused(404, "NoSuchObjectLockConfiguration", s3.get_object_legal_hold, **source)
    refused(400, "MalformedXML", s3.put_object_legal_hold, **source, LegalHold={"Status": "on"})
    name = {"Bucket": bucket, "Key": "k"}
    upload = {**name, "UploadId": s3.create_multipart_upload(**name, **lock)["UploadId"]}
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}]}
    for written in [s3.complete_multipart_upload(**upload, MultipartUpload=parts), s3.copy_object(**name, CopySource=source, **lock)]:
        version = {**name, "VersionId": written["VersionId"]}
        assert lock.items() <= s3.head_object(**version).items()
        assert "ObjectLockMode" not in s3.head_object(**name, VersionId=s3.copy_object(**name, CopySource=version)["VersionId"])
        refused(403, "AccessDenied", s3.delete_object, **version, BypassGovernanceRetention=True)
        s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
        assert s3.get_object_legal_hold(**version)["LegalHold"] == {"Status": "OFF"}
        s3.put_object_retention(**version, Retention={}, BypassGovernanceRetention=True)
        s3.delete_object(**version)


def test_lock_operations_need_their_own_permissions(s3, other):
    bucket = new_bucket(s3, ObjectLockEnabledForBucket=True)
    version = put(s3, bucket, "k", **locked("GOVERNANCE"))
    basic = "PutObject GetObjectVersion DeleteObjectVersion"
    set_policy(s3, bucket, ("Allow", basic, "/*"))
    assert "ObjectLockMode" not in other.head_object(**version)
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="new", **locked("COMPLIANCE"))
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="new", ObjectLockLegalHoldStatus="ON")
    refused(403, "AccessDenied", other.delete_object, **version, BypassGovernanceRetention=True)
    objects = {"Objects": [{"Key": "k", "VersionId": version["VersionId"]}]}
    assert other.delete_objects(Bucket=bucket, Delete=objects, BypassGovernanceRetention=True)["Errors"][0]["Code"] == "AccessDenied"
    set_policy(s3, bucket, ("Deny", "BypassGovernanceRetention", "/*"))
    refused(403, "AccessDenied", s3.put_object_retention, **version, Retention={}, BypassGovernanceRetention=True)
    set_policy(s3, bucket, ("Allow", f"{basic} GetObjectRetention PutObjectRetention BypassGovernanceRetention", "/*"))
    assert other.head_object(**version)["ObjectLockMode"] == "GOVERNANCE"
    other.put_object(Bucket=bucket, Key="new", **locked("GOVERNANCE"))
    other.delete_object(**version, BypassGovernanceRetention=True)
