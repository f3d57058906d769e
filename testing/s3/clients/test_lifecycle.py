"""Lifecycle rules."""

import datetime
import email.utils
import re

from harness.wait import wait_until
from s3_calls import assert_absent, keys, new_bucket, read, refused
from s3_versions import DAY


def test_lifecycle_rules_are_stored_and_validated(s3, other):
    bucket = new_bucket(s3)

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


def test_lifecycle_rule_expires_matching_objects(s3):
    plain, versioned = new_bucket(s3), new_bucket(s3, "Enabled")
    rule = {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Date": datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)}}
    for bucket in [plain, versioned]:
        for key in ["kept", "logs/1"]:
            put_result = s3.put_object(Bucket=bucket, Key=key, Body=b"content")
        s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
        wait_until("the object has expired", lambda: "logs/1" not in keys(s3, bucket))
        assert_absent(s3, bucket, "logs/1")
        assert read(s3, Bucket=bucket, Key="kept") == b"content"
    assert read(s3, Bucket=versioned, Key="logs/1", VersionId=put_result["VersionId"]) == b"content"
