#!/usr/bin/env python3
"""Tests versioning, object lock, lifecycle rules and snapshots through boto3.

Reads AWS_* and OTHER_* from the environment. The argument is the `ashlar` binary. Each test has its own bucket.
"""

import datetime
import email.utils
import itertools
import json
import os
import re
import subprocess
import sys
import urllib.request

import boto3
import claims
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError

CONFIG = Config(s3={"addressing_style": "path"}, signature_version="s3v4", retries={"total_max_attempts": 1})
s3 = boto3.client("s3", config=CONFIG)
other = boto3.client("s3", config=CONFIG, aws_access_key_id=os.environ["OTHER_ACCESS_KEY_ID"],
                     aws_secret_access_key=os.environ["OTHER_SECRET_ACCESS_KEY"])
NUMBERS = itertools.count()
DAY = datetime.timedelta(days=1)
TOMORROW = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + DAY
# Too large to be stored inline, so copies share its blocks.
LARGE = bytes(range(256)) * 1024


def refused(status, code, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except ClientError as error:
        got = (error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"])
        assert got == (status, code), f"expected {status} {code}, got {got}: {error}"
        return error.response
    raise AssertionError(f"expected {status} {code}, but {call.__name__} succeeded with {args} {kwargs}")


def ashlar(*arguments, succeeds=True):
    result = subprocess.run([sys.argv[1], *arguments], capture_output=True, text=True, check=False)
    assert (result.returncode == 0) == succeeds, f"{arguments}: {result.stderr}"
    return result.stdout


def new_bucket(status=None, **options):
    bucket = f"versions-{os.getpid()}-{next(NUMBERS)}"
    s3.create_bucket(Bucket=bucket, **options)
    if status:
        set_versioning(bucket, status)
    return bucket


def set_versioning(bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def put(bucket, key, body=b"", **options):
    """Returns the arguments that name the new version."""
    return {"Bucket": bucket, "Key": key, "VersionId": s3.put_object(Bucket=bucket, Key=key, Body=body, **options).get("VersionId", "null")}


def read(client=s3, **name):
    return client.get_object(**name)["Body"].read()


def post_form(bucket, key, body, fields=None):
    form = s3.generate_presigned_post(bucket, key, Fields=fields, Conditions=[{name: value} for name, value in (fields or {}).items()])
    return urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("upload", body)}, timeout=120, retries=False)


def history(bucket, **options):
    """Returns the keys and ids of versions and markers in the order of the response, which boto3 does not keep."""
    with urllib.request.urlopen(s3.generate_presigned_url("list_object_versions", {"Bucket": bucket, **options})) as response:
        return re.findall(r"<Key>(.*?)</Key>.*?<VersionId>(.*?)</VersionId>", response.read().decode())


def set_policy(bucket, *statements):
    def statement(effect, actions, keys, condition=None):
        return {"Effect": effect, "Principal": "*", "Action": [f"s3:{action}" for action in actions.split()],
                "Resource": f"arn:aws:s3:::{bucket}{keys}", **({"Condition": condition} if condition else {})}

    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement(*one) for one in statements]}))


def retention(mode, until):
    return {"Mode": mode, "RetainUntilDate": until}


def locked(mode):
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": TOMORROW}


def overwrite_keeps_versions():
    bucket = new_bucket()
    assert "VersionId" not in s3.put_object(Bucket=bucket, Key="k", Body=b"before")
    refused(400, "MalformedXML", set_versioning, bucket, "On")
    refused(501, "NotImplemented", s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled", "MFADelete": "Enabled"})
    refused(403, "AccessDenied", other.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    set_versioning(bucket, "Enabled")
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    first, second = put(bucket, "k", LARGE, Metadata={"n": "1"}), put(bucket, "k", b"second")
    assert history(bucket) == [("k", second["VersionId"]), ("k", first["VersionId"]), ("k", "null")]
    assert (read(**first), read(**second), read(Bucket=bucket, Key="k", VersionId="null")) == (LARGE, b"second", b"before")
    assert read(**first, Range="bytes=1-3") == LARGE[1:4] and s3.head_object(**first)["Metadata"] == {"n": "1"}
    assert s3.head_object(Bucket=bucket, Key="k")["VersionId"] == second["VersionId"]
    attributes = s3.get_object_attributes(**first, ObjectAttributes=["ObjectSize"])
    assert (attributes["ObjectSize"], attributes["VersionId"]) == (len(LARGE), first["VersionId"])
    refused(404, "NoSuchVersion", s3.get_object, **{**first, "Key": "another"})
    refused(404, "NoSuchVersion", s3.get_object, Bucket=bucket, Key="another", VersionId="null")
    refused(412, "PreconditionFailed", put, bucket, "k", IfNoneMatch="*")
    assert s3.delete_object(**second)["VersionId"] == second["VersionId"]
    assert read(Bucket=bucket, Key="k") == LARGE
    refused(404, "NoSuchVersion", s3.get_object, **second)
    s3.delete_object(**second)
    refused(501, "NotImplemented", s3.rename_object, Bucket=bucket, Key="moved", RenameSource="k")
    ashlar("fs", "rm", f"/s3/{bucket}/k", succeeds=False)


def delete_marker_hides_object():
    bucket = new_bucket("Enabled")
    version = put(bucket, "d/k", b"1")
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
    assert s3.delete_object(**marker)["DeleteMarker"] and read(Bucket=bucket, Key="d/k") == b"1"
    [created] = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "d/k"}]})["Deleted"]
    assert created["DeleteMarker"] and "VersionId" not in created
    ids = [created["DeleteMarkerVersionId"], version["VersionId"]]
    removed = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "d/k", "VersionId": one} for one in ids]})["Deleted"]
    assert removed == [{**created, "VersionId": ids[0]}, {"Key": "d/k", "VersionId": ids[1]}], removed
    s3.delete_bucket(Bucket=bucket)


def malformed_version_id_is_invalid():
    bucket = new_bucket(ObjectLockEnabledForBucket=True)
    version = put(bucket, "k", b"kept")
    malformed = {**version, "VersionId": "made-up"}
    for call in [s3.get_object, s3.delete_object, s3.get_object_tagging, s3.get_object_acl, s3.get_object_retention, s3.get_object_legal_hold]:
        refused(400, "InvalidArgument", call, **malformed)
    refused(400, "400", s3.head_object, **malformed)
    refused(400, "InvalidArgument", s3.copy_object, Bucket=bucket, Key="copy", CopySource=malformed)
    [error] = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": "made-up"}]})["Errors"]
    assert (error["Code"], error["VersionId"]) == ("NoSuchVersion", "made-up")
    assert history(bucket) == [("k", version["VersionId"])]


def form_upload_returns_its_version():
    bucket = new_bucket("Enabled")
    rule = {"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 9}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    response = post_form(bucket, "k", b"posted")
    assert response.status == 204 and 'rule-id="all"' in response.headers["x-amz-expiration"]
    put(bucket, "k", b"newer")
    assert read(Bucket=bucket, Key="k", VersionId=response.headers["x-amz-version-id"]) == b"posted"


def event_holds_are_refused():
    bucket = new_bucket(ObjectLockEnabledForBucket=True)
    version, name = put(bucket, "k"), {"Bucket": bucket, "Key": "k"}
    hold = {**locked("GOVERNANCE"), "ObjectLockEventHold": "ON", "ObjectLockEventHoldDurationDays": 30}
    for call, options in [(s3.put_object, {}), (s3.create_multipart_upload, {}), (s3.copy_object, {"CopySource": version})]:
        refused(501, "NotImplemented", call, **name, **hold, **options)
    assert post_form(bucket, "k", b"", {"x-amz-object-lock-event-hold": "ON"}).status == 501
    refused(501, "NotImplemented", s3.put_object_retention, **version, Retention={**retention("GOVERNANCE", TOMORROW), "EventHold": "ON"})
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1, "DefaultEventHold": {"Days": 30}}}
    refused(400, "MalformedXML", s3.put_object_lock_configuration, Bucket=bucket,
            ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    assert history(bucket) == [("k", version["VersionId"])]


def suspended_bucket_replaces_null_version():
    bucket = new_bucket("Enabled")
    kept = put(bucket, "k", b"kept")
    set_versioning(bucket, "Suspended")
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Suspended"
    put(bucket, "k", b"1")
    assert read(**put(bucket, "k", b"2")) == b"2"
    assert history(bucket) == [("k", "null"), ("k", kept["VersionId"])]
    deleted = s3.delete_object(Bucket=bucket, Key="k")
    assert (deleted["DeleteMarker"], deleted["VersionId"]) == (True, "null")
    assert history(bucket) == [("k", "null"), ("k", kept["VersionId"])]
    s3.delete_object(Bucket=bucket, Key="k", VersionId="null")
    assert read(Bucket=bucket, Key="k") == b"kept"


def version_listing_pages_in_order():
    bucket = new_bucket("Enabled")
    expected: list[tuple[str, str]] = []
    for key in ["z", "b/2", "b/1", "a"]:
        expected.insert(0, (key, put(bucket, key)["VersionId"]))
        expected.insert(0, (key, s3.delete_object(Bucket=bucket, Key=key)["VersionId"]))
        if key != "b/1":
            expected.insert(0, (key, put(bucket, key)["VersionId"]))
    assert history(bucket) == expected and history(bucket, Prefix="b/") == expected[3:8]
    assert history(bucket, KeyMarker="a") == expected[3:]
    for at, (key, version) in enumerate(expected):
        assert history(bucket, KeyMarker=key, VersionIdMarker=version, MaxKeys=2) == expected[at + 1:at + 3], at
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": 1})
    items = [item for page in pages for kind in ["Versions", "DeleteMarkers", "CommonPrefixes"] for item in page.get(kind, [])]
    assert [item.get("Key") or item["Prefix"] for item in items] == ["a"] * 3 + ["b/"] + ["z"] * 3, items
    refused(400, "InvalidArgument", s3.list_object_versions, Bucket=bucket, KeyMarker="a", VersionIdMarker="made-up")


def noncurrent_version_can_be_copied_and_tagged():
    bucket = new_bucket(ObjectOwnership="ObjectWriter")
    versions = [(put(bucket, "k", LARGE[::-1]), LARGE[::-1])]
    set_versioning(bucket, "Enabled")
    versions += [(put(bucket, "k", body), body) for body in [LARGE, b"small"]]
    put(bucket, "k", b"current")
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
        assert copied["CopySourceVersionId"] == old["VersionId"] != copied["VersionId"] and read(Bucket=bucket, Key="k") == body
        upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]}
        part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=old)
        assert part["CopySourceVersionId"] == old["VersionId"]
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
        [completed] = {s3.complete_multipart_upload(**upload, MultipartUpload=parts)["VersionId"] for _ in range(2)}
        assert read(Bucket=bucket, Key="parts", VersionId=completed) == body


def policy_decides_by_named_version():
    bucket = new_bucket("Enabled")
    secret, public = put(bucket, "k", b"secret"), put(bucket, "k", b"public", Tagging="public=yes")
    set_policy(bucket, ("Allow", "GetObject DeleteObject", "/*"))
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.delete_object, **secret)
    refused(403, "AccessDenied", other.list_object_versions, Bucket=bucket)
    set_policy(bucket, ("Allow", "GetObjectVersion", "/*", {"StringEquals": {"s3:ExistingObjectTag/public": "yes"}}),
               ("Allow", "PutObject", "/*"), ("Allow", "ListBucketVersions", ""),
               ("Deny", "DeleteObjectVersion", "/*", {"StringEquals": {"s3:versionid": secret["VersionId"]}}))
    assert read(other, **public) == b"public" and len(other.list_object_versions(Bucket=bucket)["Versions"]) == 2
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.copy_object, Bucket=bucket, Key="copy", CopySource=secret)
    other.copy_object(Bucket=bucket, Key="copy", CopySource=public)
    result = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": one["VersionId"]} for one in [secret, public]]})
    assert [(error["VersionId"], error["Code"]) for error in result["Errors"]] == [(secret["VersionId"], "AccessDenied")]


def lock_configuration_needs_versioning():
    bucket = new_bucket()

    def configure(**default):
        rule = {"Rule": {"DefaultRetention": default}} if default else {}
        s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", **rule})
        assert s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"] == {"ObjectLockEnabled": "Enabled", **rule}

    old = put(bucket, "old")
    refused(400, "InvalidRequest", put, bucket, "k", **locked("GOVERNANCE"))
    refused(400, "InvalidRequest", s3.get_object_retention, **old)
    refused(400, "InvalidRequest", s3.put_object_legal_hold, **old, LegalHold={"Status": "ON"})
    refused(409, "BucketAlreadyOwnedByYou", s3.create_bucket, Bucket=bucket, ObjectLockEnabledForBucket=True)
    refused(409, "InvalidBucketState", configure)
    set_versioning(bucket, "Enabled")
    refused(400, "MalformedXML", configure, Mode="GOVERNANCE", Days=1, Years=1)
    refused(400, "MalformedXML", configure, Mode="governance", Days=1)
    for period in [{"Days": 0}, {"Years": -1}, {"Years": 101}]:
        refused(400, "InvalidArgument", configure, Mode="GOVERNANCE", **period)
    configure(Mode="GOVERNANCE", Years=1)
    configure(Mode="COMPLIANCE", Days=3)
    refused(409, "InvalidBucketState", set_versioning, bucket, "Suspended")
    version = put(bucket, "k")
    default = s3.get_object_retention(**version)["Retention"]
    assert default["Mode"] == "COMPLIANCE" and abs(default["RetainUntilDate"] - TOMORROW - 2 * DAY) < DAY
    s3.put_object_retention(**version, Retention=default)
    configure()
    refused(403, "AccessDenied", s3.delete_object, **version)
    refused(404, "NoSuchObjectLockConfiguration", s3.get_object_retention, **old)
    s3.delete_object(**old)


def retention_protects_version():
    bucket = new_bucket(ObjectLockEnabledForBucket=True)
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    refused(400, "InvalidArgument", put, bucket, "k", ObjectLockMode="GOVERNANCE")
    refused(400, "InvalidArgument", put, bucket, "k", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=TOMORROW - 2 * DAY)
    refused(400, "InvalidArgument", s3.put_object_retention, **put(bucket, "past"), Retention=retention("GOVERNANCE", TOMORROW - 2 * DAY))
    refused(501, "NotImplemented", put, bucket, "directory/", **locked("GOVERNANCE"))
    strict, governed = put(bucket, "k", b"1", **locked("COMPLIANCE")), put(bucket, "k", b"2", **locked("GOVERNANCE"))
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
    ashlar("fs", "rm", "-r", f"/s3/{bucket}", succeeds=False)
    assert read(**strict) == b"1"


def legal_hold_protects_copies_and_uploads():
    bucket = new_bucket(ObjectLockEnabledForBucket=True)
    lock = {**locked("GOVERNANCE"), "ObjectLockLegalHoldStatus": "ON"}
    source = put(bucket, "source", LARGE)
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


def lock_operations_need_their_own_permissions():
    bucket = new_bucket(ObjectLockEnabledForBucket=True)
    version = put(bucket, "k", **locked("GOVERNANCE"))
    basic = "PutObject GetObjectVersion DeleteObjectVersion"
    set_policy(bucket, ("Allow", basic, "/*"))
    assert "ObjectLockMode" not in other.head_object(**version)
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="new", **locked("COMPLIANCE"))
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="new", ObjectLockLegalHoldStatus="ON")
    refused(403, "AccessDenied", other.delete_object, **version, BypassGovernanceRetention=True)
    objects = {"Objects": [{"Key": "k", "VersionId": version["VersionId"]}]}
    assert other.delete_objects(Bucket=bucket, Delete=objects, BypassGovernanceRetention=True)["Errors"][0]["Code"] == "AccessDenied"
    set_policy(bucket, ("Deny", "BypassGovernanceRetention", "/*"))
    refused(403, "AccessDenied", s3.put_object_retention, **version, Retention={}, BypassGovernanceRetention=True)
    set_policy(bucket, ("Allow", f"{basic} GetObjectRetention PutObjectRetention BypassGovernanceRetention", "/*"))
    assert other.head_object(**version)["ObjectLockMode"] == "GOVERNANCE"
    other.put_object(Bucket=bucket, Key="new", **locked("GOVERNANCE"))
    other.delete_object(**version, BypassGovernanceRetention=True)


def lifecycle_rules_are_stored_and_validated():
    bucket = new_bucket()

    def configure(*rules):
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": list(rules)})

    tag, date = {"Key": "kind", "Value": "scratch"}, datetime.datetime(2200, 1, 1, tzinfo=datetime.UTC)
    rules: list[dict] = [
        {"ID": "old logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}},
        {"ID": "tag", "Status": "Enabled", "Filter": {"Tag": tag}, "Expiration": {"Date": date}},
        {"ID": "and", "Status": "Disabled", "Filter": {"And": {"Prefix": "a", "Tags": [tag], "ObjectSizeLessThan": 9}}, "Expiration": {"Days": 1}},
        {"ID": "bare", "Status": "Enabled", "Prefix": "", "Expiration": {"ExpiredObjectDeleteMarker": True},
         "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 2},
         "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 2}}]
    configure(*rules)
    valid = rules[0]
    refused(400, "InvalidArgument", configure, valid, valid)
    refused(400, "InvalidRequest", configure, {"Status": "Enabled", "Filter": {}})
    refused(400, "InvalidRequest", configure, *({**valid, "ID": str(number)} for number in range(1001)))
    invalid: list[tuple[int, str, dict]] = [
        (400, "InvalidArgument", {"Expiration": {"Days": 0}}),
        (400, "InvalidArgument", {"Expiration": {"Date": date + DAY / 2}}),
        (400, "MalformedXML", {"Expiration": {"Days": 1, "Date": date}}),
        (400, "MalformedXML", {"Status": "enabled"}),
        (400, "MalformedXML", {"Filter": {"Prefix": "a", "Tag": tag}}),
        (400, "MalformedXML", {"Expiration": {"Days": 1, "ExpiredObjectDeleteMarker": True}}),
        (400, "MalformedXML", {"NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 1}}),
        (400, "InvalidArgument", {"NoncurrentVersionExpiration": {"NoncurrentDays": 0}}),
        (400, "InvalidArgument", {"ID": "x" * 256}),
        (400, "InvalidRequest", {"Filter": {"Tag": tag}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}),
        (400, "InvalidRequest", {"Filter": {"ObjectSizeLessThan": 9}, "Expiration": {"ExpiredObjectDeleteMarker": True}}),
        (400, "InvalidRequest", {"Filter": {"And": {"Tags": [tag, tag]}}}),
        (400, "InvalidStorageClass", {"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]})]
    for status, code, change in invalid:
        refused(status, code, configure, {**valid, **change})
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    refused(403, "AccessDenied", other.get_bucket_lifecycle_configuration, Bucket=bucket)
    header = s3.put_object(Bucket=bucket, Key="logs/1")["Expiration"]
    head = s3.head_object(Bucket=bucket, Key="logs/1")
    due = email.utils.parsedate_to_datetime(re.fullmatch(r'expiry-date="(.* 00:00:00 GMT)", rule-id="old%20logs"', header)[1])
    assert head["Expiration"] == header and 30 * DAY <= due - head["LastModified"] <= 31 * DAY
    assert 'rule-id="tag"' in s3.put_object(Bucket=bucket, Key="a", Tagging="kind=scratch")["Expiration"]
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="a")
    configure({"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}})
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"][0]["ID"]
    s3.delete_bucket_lifecycle(Bucket=bucket)
    refused(404, "NoSuchLifecycleConfiguration", s3.get_bucket_lifecycle_configuration, Bucket=bucket)


def lifecycle_rule_expires_matching_objects():
    plain, versioned = new_bucket(), new_bucket("Enabled")
    rule = {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Date": datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)}}
    for bucket in [plain, versioned]:
        for key in ["kept", "logs/1"]:
            put_result = s3.put_object(Bucket=bucket, Key=key, Body=b"content")
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
        s3.get_waiter("object_not_exists").wait(Bucket=bucket, Key="logs/1", WaiterConfig={"Delay": 1, "MaxAttempts": 120})
        assert read(Bucket=bucket, Key="kept") == b"content"
    assert read(Bucket=versioned, Key="logs/1", VersionId=put_result["VersionId"]) == b"content"


def snapshot_is_read_only_and_obeys_policy():
    bucket = new_bucket()
    for key in ["open", "secret/a"]:
        put(bucket, key, LARGE)
    ashlar("fs", "snapshot", "allow", f"/s3/{bucket}")
    ashlar("fs", "snapshot", "create", f"/s3/{bucket}", "x")
    put(bucket, "open", b"changed")
    old, secret = {"Bucket": bucket, "Key": ".snapshot/x/open"}, {"Bucket": bucket, "Key": ".snapshot/x/secret/a"}
    assert read(**old) == LARGE
    assert [item["Key"] for item in s3.list_objects_v2(Bucket=bucket, Prefix=".snapshot/x/")["Contents"]] == [old["Key"], secret["Key"]]
    s3.copy_object(Bucket=bucket, Key="open", CopySource=old)
    assert read(Bucket=bucket, Key="open") == LARGE
    writes: list[tuple] = [(s3.put_object, {}), (s3.delete_object, {}), (s3.put_object_tagging, {"Tagging": {"TagSet": []}}),
                           (s3.create_multipart_upload, {}), (s3.copy_object, {"CopySource": secret}), (s3.rename_object, {"RenameSource": "open"})]
    for call, options in writes:
        assert "read-only" in refused(403, "AccessDenied", call, **old, **options)["Error"]["Message"], call.__name__
    set_policy(bucket, ("Allow", "GetObject PutObject", "/*"), ("Allow", "ListBucket", ""), ("Deny", "GetObject", "/secret/*"),
               ("Deny", "ListBucket", "", {"StringLike": {"s3:prefix": "secret/*"}}))
    assert read(other, **old) == LARGE
    refused(403, "AccessDenied", other.get_object, **secret)
    refused(403, "AccessDenied", other.copy_object, Bucket=bucket, Key="copy", CopySource=secret)
    refused(403, "AccessDenied", other.list_objects_v2, Bucket=bucket, Prefix=".snapshot/x/secret/")


CLAIMS = [overwrite_keeps_versions, delete_marker_hides_object, suspended_bucket_replaces_null_version, version_listing_pages_in_order,
          noncurrent_version_can_be_copied_and_tagged, policy_decides_by_named_version, lock_configuration_needs_versioning,
          retention_protects_version, legal_hold_protects_copies_and_uploads, lock_operations_need_their_own_permissions,
          malformed_version_id_is_invalid, form_upload_returns_its_version, event_holds_are_refused,
          lifecycle_rules_are_stored_and_validated, lifecycle_rule_expires_matching_objects, snapshot_is_read_only_and_obeys_policy]

if __name__ == "__main__":
    claims.run(CLAIMS)
