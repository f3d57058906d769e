"""Uploads through HTML forms."""

import base64
import datetime
import json

import pytest
from s3_calls import assert_absent
from s3_wire import expect


def form(wire, bucket, fields, body, name="upload.txt"):
    boundary = "line-between"
    parts = [f'--{boundary}\r\nContent-Disposition: form-data; name="{field}"\r\n\r\n{value}\r\n' for field, value in fields.items()]
    parts.append(f'--{boundary}\r\nContent-Disposition: form-data; name="file"; filename="{name}"\r\nContent-Type: text/plain\r\n\r\n')
    whole = "".join(parts).encode() + body + f"\r\n--{boundary}--\r\n".encode()
    headers = {"host": wire.host, "content-type": f"multipart/form-data; boundary={boundary}", "content-length": str(len(whole))}
    return wire.send("POST", f"/{bucket}", headers, whole)


def test_form_upload_obeys_its_policy(s3, wire, bucket):
    def signed(key="form/${filename}", conditions=(), signer=None, lifetime=3600, **fields):
        signer = signer or wire.signer()
        fields = {"key": key, "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": f"{signer.key}/{signer.scope}", "x-amz-date": signer.date, **fields}
        until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=lifetime)
        all_conditions = [{"bucket": bucket}, ["starts-with", "$key", "form/"], *conditions]
        all_conditions += [{name: fields[name]} for name in fields if name.startswith("x-amz-") and name not in ("x-amz-signature",)]
        policy = base64.b64encode(json.dumps({"expiration": until.strftime("%Y-%m-%dT%H:%M:%SZ"), "conditions": all_conditions}).encode()).decode()
        return {**fields, "policy": policy, "x-amz-signature": signer.sign(policy)}

    expect(form(wire, bucket, signed(), b"by a form"), 204)
    got = s3.get_object(Bucket=bucket, Key="form/upload.txt")
    assert got["Body"].read() == b"by a form"
    status, _, document = form(wire, bucket, signed(conditions=[{"success_action_status": "201"}], success_action_status="201"), b"again")
    assert status == 201 and b"<Key>form/upload.txt</Key>" in document and f"<Bucket>{bucket}</Bucket>".encode() in document, document
    tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
    extra_fields = {"tagging": tags, "Content-Type": "text/x-form", "x-amz-meta-colour": "blue"}
    expect(form(wire, bucket, signed(conditions=[{"tagging": tags}, {"Content-Type": "text/x-form"}], **extra_fields), b"tagged"), 204)
    head = s3.head_object(Bucket=bucket, Key="form/upload.txt")
    assert (head["ContentType"], head["Metadata"]) == ("text/x-form", {"colour": "blue"}), head
    assert s3.get_object_tagging(Bucket=bucket, Key="form/upload.txt")["TagSet"] == [{"Key": "a", "Value": "b"}]
    limit = [["content-length-range", 2, 5]]
    expect(form(wire, bucket, signed(conditions=limit), b"123"), 204)
    expect(form(wire, bucket, signed(conditions=limit), b"123456"), 400, "EntityTooLarge")
    expect(form(wire, bucket, signed(conditions=limit), b"1"), 400, "EntityTooSmall")
    expect(form(wire, bucket, signed(signer=wire.signer(secret="wrong")), b"x"), 403, "SignatureDoesNotMatch")
    expect(form(wire, bucket, signed(lifetime=-5), b"x"), 403, "AccessDenied")
    expect(form(wire, bucket, signed(key="elsewhere"), b"x"), 403, "AccessDenied")
    expect(form(wire, bucket, {**signed(), "acl": "public-read"}, b"x"), 403, "AccessDenied")
    expect(form(wire, bucket, {name: value for name, value in signed().items() if name != "x-amz-signature"}, b"x"), 400, "InvalidArgument")
    expect(form(wire, bucket, signed(bucket="another-bucket"), b"x"), 403, "AccessDenied")
    expect(form(wire, bucket, {"key": "form/anonymous"}, b"x"), 403, "AccessDenied")
    assert s3.get_object(Bucket=bucket, Key="form/upload.txt")["Body"].read() == b"123"
    for key in ["elsewhere", "form/anonymous"]:
        assert_absent(s3, bucket, key)


@pytest.mark.usefixtures("ranged")
def test_anonymous_reads_and_forms_follow_the_bucket_policy(s3, anonymous, wire, bucket):
    policy = {"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))
    assert anonymous.get_object(Bucket=bucket, Key="ranged")["Body"].read() == b"0123456789"
    expect(wire.send("GET", f"/{bucket}/ranged?response-content-type=text/html", {"host": wire.host}), 400, "InvalidRequest")
    status, _, got = wire.send("GET", f"/{bucket}/ranged", {"host": wire.host, "range": "bytes=0-1,4-5"})
    assert (status, got) == (200, b"0123456789")
    expect(form(wire, bucket, {"key": "form/anonymous"}, b"x"), 403, "AccessDenied")
    policy["Statement"]["Action"] = "s3:PutObject"
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))
    expect(form(wire, bucket, {"key": "form/anonymous"}, b"x"), 204)
    s3.delete_bucket_policy(Bucket=bucket)
