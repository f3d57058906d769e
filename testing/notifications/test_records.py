"""The records that changes through S3 and other interfaces produce."""

import os
from datetime import UTC, datetime

import pytest
from aws_lambda_powertools.utilities.parser.models import S3Model
from harness.webhook_server import key_of
from notifying_cluster import OWNER, STRANGER, queue
from standardwebhooks import Webhook, WebhookVerificationError


def events(bucket, webhook):
    """Returns the names and keys of all records so far, which Amazon's parser must accept."""
    bucket.put("end")
    records = webhook.wait_for("end")
    S3Model.model_validate({"Records": records})
    return [f"{record['eventName'].removeprefix('Object')} {key_of(record)}" for record in records[:-1]]


def test_record_is_signed_and_describes_the_object(bucket, webhook):
    secret = bucket.subscribe(f"--webhook={webhook.url}/events?a=b")["secret"]
    [stored] = bucket.put("in/a b+c.txt")
    webhook.wait_for("in/a b+c.txt")
    request = webhook.requests[0]
    assert (request.path, request.headers["content-type"]) == ("/events?a=b", "application/json")
    [record] = S3Model.model_validate(Webhook(secret).verify(request.body, request.headers)).Records
    assert (record.s3.object.key, record.s3.object.size, f'"{record.s3.object.eTag}"') == ("in/a+b%2Bc.txt", 7, stored["ETag"])
    assert (record.s3.bucket.name, record.s3.bucket.ownerIdentity.principalId) == (bucket.name, str(OWNER))
    assert record.userIdentity.principalId == str(OWNER)
    assert abs(record.eventTime - datetime.now(UTC)).total_seconds() < 600
    with pytest.raises(WebhookVerificationError):
        Webhook(secret).verify(request.body.replace(b".txt", b".exe"), request.headers)


def test_each_operation_has_its_event(bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    bucket.put("d/e/a")
    bucket.call("copy_object", Key="copy", CopySource=f"{bucket.name}/d/e/a")
    upload = {"Key": "parts", "UploadId": bucket.call("create_multipart_upload", Key="parts")["UploadId"]}
    etag = bucket.call("upload_part", PartNumber=1, Body=bytes(1 << 20), **upload)["ETag"]
    bucket.call("complete_multipart_upload", MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}, **upload)
    bucket.call("put_object_tagging", Key="copy", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    bucket.call("delete_objects", Delete={"Objects": [{"Key": "d/e/a"}, {"Key": "absent"}]})
    rule = {"Status": "Enabled", "Filter": {"Prefix": "copy"}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
    bucket.call("put_bucket_lifecycle_configuration", LifecycleConfiguration={"Rules": [rule]})
    bucket.s3.get_waiter("object_not_exists").wait(Bucket=bucket.name, Key="copy", WaiterConfig={"Delay": 0.2, "MaxAttempts": 600})
    assert events(bucket, webhook) == [
        "Created:Put d/e/a",
        "Created:Copy copy",
        "Created:CompleteMultipartUpload parts",
        "Removed:Delete d/e/a",
        "LifecycleExpiration:Delete copy",
    ]
    sequencers = [record["s3"]["object"]["sequencer"] for record in webhook.records()]
    assert sequencers == sorted(set(sequencers))


def test_copy_between_encryption_keys_is_a_put(cluster, bucket, webhook):
    cluster.create_encryption_key("payroll")
    bucket.put("plain")
    bucket.subscribe(f"--webhook={webhook.url}")
    for source, key in (("plain", "rewritten"), ("rewritten", "shared")):
        bucket.call("copy_object", Key=key, CopySource=f"{bucket.name}/{source}", ServerSideEncryption="aws:kms", SSEKMSKeyId="payroll")
    assert events(bucket, webhook) == ["Created:Put rewritten", "Created:Copy shared"]
    for record in webhook.records():
        assert f'"{record["s3"]["object"]["eTag"]}"' == bucket.call("head_object", Key=key_of(record))["ETag"]


def test_versions_and_markers_have_their_ids(bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    bucket.call("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
    ids = [reply["VersionId"] for reply in (*bucket.put("k", "k"), bucket.call("delete_object", Key="k"))]
    for version in reversed(ids):
        bucket.call("delete_object", Key="k", VersionId=version)
    assert events(bucket, webhook) == ["Created:Put k"] * 2 + ["Removed:DeleteMarkerCreated k"] + ["Removed:Delete k"] * 3
    assert [record["s3"]["object"]["versionId"] for record in webhook.records()[:-1]] == ids + ids[::-1]


def test_names_stay_text(cluster, bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    keys = ['"}]}\\', "a\r\nx-header: 1", "\x1b[2J", "100%2F", "/a//../b", "größe/\U0001f600"]
    bucket.put(*keys)
    latin1 = os.fsdecode(b"gr\xf6\xdfe")
    cluster.run("fs", "touch", f"{bucket.path}/{latin1}")
    assert webhook.keys_until(latin1) == [*keys, latin1]


def test_other_interfaces_notify_within_the_rights_of_the_owner(cluster, bucket, webhook):
    bucket.subscribe(f"--webhook={webhook.url}")
    private = f"{bucket.path}/private"
    cluster.run("fs", "mkdir", private)
    cluster.run("fs", "chown", str(STRANGER), private)
    cluster.run("fs", "chmod", "700", private)
    cluster.run("fs", "touch", f"{private}/secret", f"{bucket.path}/a.tmp")
    cluster.run("fs", "mv", f"{bucket.path}/a.tmp", f"{bucket.path}/a")
    cluster.run("fs", "rm", "-r", private)
    expected = ["Created:Put private/", "Created:Put a.tmp", "Removed:Delete a.tmp", "Created:Put a", "Removed:Delete private/"]
    assert events(bucket, webhook) == expected
    assert [record.get("ashlar") for record in webhook.records()[:-1]] == [None] * 4 + [{"tree": True}]


def test_rules_select_by_event_prefix_and_suffix(bucket, webhook):
    bucket.put("in/before.csv")
    bucket.set_target(f"--webhook={webhook.url}")
    created = queue(bucket.name, ("s3:ObjectCreated:Put", "s3:ObjectCreated:Post"), Prefix="in/", Suffix=".csv") | {"Id": "new"}
    bucket.configure(QueueConfigurations=[created, queue(bucket.name, ("s3:ObjectRemoved:*",), prefix="out/") | {"Id": "gone"}])
    bucket.put("in/a.txt", "out/a.csv", "in/a.csv")
    for key in ("in/a.csv", "out/a.csv"):
        bucket.call("delete_object", Key=key)
    assert [(record["s3"]["configurationId"], key_of(record)) for record in webhook.wait_for("out/a.csv")] == [("new", "in/a.csv"), ("gone", "out/a.csv")]
