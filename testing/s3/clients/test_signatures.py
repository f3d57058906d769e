"""Signatures in headers, URLs and forms."""

import base64
import datetime
import hashlib
import random
import re
import urllib.error
import urllib.parse
import urllib.request

import botocore
import botocore.session
import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from s3_calls import assert_absent, deny, refused
from s3_wire import EMPTY, expect


def status_of(request: urllib.request.Request) -> int:
    try:
        return int(urllib.request.urlopen(request).status)
    except urllib.error.HTTPError as error:
        return error.code


@pytest.mark.usefixtures("ranged")
def test_wrong_credentials_are_refused(cluster, anonymous, bucket):
    wrong = cluster.client(key=(cluster.key[0], "wrong"))
    refused(403, "SignatureDoesNotMatch", wrong.get_object, Bucket=bucket, Key="ranged")
    refused(403, "SignatureDoesNotMatch", wrong.put_object, Bucket=bucket, Key="stolen", Body=b"1")
    refused(403, "InvalidAccessKeyId", cluster.client(key=("NOSUCHKEY", "x")).list_buckets)
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="ranged")


def test_urls_and_forms_accept_both_signature_versions(cluster, s3, bucket):
    """Of its own accord boto3 uses version 2 for both."""
    def status(method, url, **headers):
        try:
            return urllib.request.urlopen(urllib.request.Request(url, method=method, headers=headers, data=b"signed" if method == "PUT" else None)).status
        except urllib.error.HTTPError as error:
            return error.code

    key, kind = "signed by a URL/+é", {"Content-Type": "text/plain"}
    for version in [None, "s3v4"]:
        signer = cluster.client(signature_version=version)
        wrong = cluster.client(key=(cluster.key[0], "wrong"), signature_version=version)
        url = lambda method, signer=signer, lifetime=3600, **extra: signer.generate_presigned_url(
            method, Params={"Bucket": bucket, "Key": key, **extra}, ExpiresIn=lifetime)
        assert ("X-Amz-Signature" in url("get_object")) == bool(version)
        upload = url("put_object", ContentType="text/plain")
        assert status("PUT", upload, **kind) == 200
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == b"signed"
        described = url("put_object", ContentType="text/plain", Metadata={"colour": "blue"})
        assert status("PUT", described, **kind, **{"x-amz-meta-colour": "blue"}) == 200
        assert s3.head_object(Bucket=bucket, Key=key)["Metadata"] == {"colour": "blue"}
        assert status("PUT", described, **kind, **{"x-amz-meta-colour": "red"}) == 403
        assert urllib.request.urlopen(url("get_object", ResponseContentType="text/asked")).headers["content-type"] == "text/asked"
        assert status("HEAD", url("head_object")) == 200 and status("GET", url("get_object", wrong)) == 403
        assert status("PUT", url("get_object")) == 403 and status("GET", url("get_object", lifetime=-60)) in (400, 403)
        assert status("GET", url("get_object", lifetime=8 * 86400)) in (400, 403)
        for extra in ["&x-id=GetObjectAcl", "&acl", "&attributes"]:
            assert status("GET", url("get_object") + extra) == 403, extra
        assert status("PUT", upload, **kind, **{"x-amz-copy-source": f"{bucket}/{key}"}) == 403
        form = signer.generate_presigned_post(bucket, "by-a-form")
        assert ("x-amz-signature" in form["fields"]) == bool(version)
        lines = "".join(f'--line\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in form["fields"].items())
        body = lines + '--line\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\nposted\r\n--line--\r\n'
        urllib.request.urlopen(urllib.request.Request(form["url"], body.encode(), {"Content-Type": "multipart/form-data; boundary=line"}))
        assert s3.get_object(Bucket=bucket, Key="by-a-form")["Body"].read() == b"posted"


def test_presigned_query_carries_headers(cluster, s3, bucket):
    """The SDK for JavaScript signs URLs in this way."""
    def put(query: str, body: bytes, unsigned: str = "") -> int:
        request = AWSRequest("PUT", f"{cluster.endpoint}/{bucket}/hoisted?{query}")
        S3SigV4QueryAuth(Credentials(*cluster.key), "s3", s3.meta.region_name).add_auth(request)
        return status_of(urllib.request.Request(request.url + unsigned, method="PUT", data=body))

    body = random.Random(3).randbytes(3 << 20)
    assert put("x-amz-meta-owner=ann&x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32", body) == 200
    got = s3.get_object(Bucket=bucket, Key="hoisted")
    assert got["Metadata"] == {"owner": "ann"} and got["Body"].read() == body
    assert put("x-amz-meta-owner=ann", b"1", unsigned="&x-amz-meta-more=1") == 403
    assert put("x-amz-acl=public-read", b"1") == 400, "the bucket has no access control lists"
    deny(s3, bucket, "s3:PutObject", {"Null": {"s3:x-amz-acl": "true"}})
    assert [put("x-amz-meta-owner=ann", b"1"), put("x-amz-acl=bucket-owner-full-control", b"1")] == [403, 200]
    s3.delete_bucket_policy(Bucket=bucket)


def test_forms_have_a_signature_age(s3, bucket):
    form = s3.generate_presigned_post(bucket, "aged")
    fields = "".join(f'--line\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in form["fields"].items())
    body = fields + '--line\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n1\r\n--line--\r\n'
    for operator, expected in [("NumericLessThan", 403), ("NumericGreaterThan", 204)]:
        deny(s3, bucket, "s3:PutObject", {operator: {"s3:signatureAge": "600000"}})
        assert status_of(urllib.request.Request(form["url"], body.encode(), {"Content-Type": "multipart/form-data; boundary=line"})) == expected
    s3.delete_bucket_policy(Bucket=bucket)


@pytest.mark.usefixtures("ranged")
def test_invalid_signature_is_refused(cluster, s3, wire, bucket):
    wrong = wire.signer(secret="not-the-secret")
    body = random.Random(1).randbytes(100_000)
    expect(wire.request("PUT", f"/{bucket}/stolen", body, signer=wrong), 403, "SignatureDoesNotMatch")
    expect(wire.request("PUT", f"/{bucket}/stolen", body, signer=wrong, digest="UNSIGNED-PAYLOAD"), 403, "SignatureDoesNotMatch")
    expect(wire.request("PUT", f"/{bucket}/stolen", body, signer=wire.signer(key="NOSUCHKEY")), 403, "InvalidAccessKeyId")
    for framing in ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"]:
        headers = {"x-amz-decoded-content-length": str(len(body)), "content-encoding": "aws-chunked", "x-amz-trailer": "x-amz-checksum-crc32"}
        expect(wire.request("PUT", f"/{bucket}/stolen", body, headers, wrong, framing), 403, "SignatureDoesNotMatch")
    for late in [-20, 20]:
        moved = wire.signer(at=datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=late))
        expect(wire.request("GET", f"/{bucket}/ranged", signer=moved), 403, "RequestTimeTooSkewed")
    headers, _ = wire.signer().headers("PUT", f"/{bucket}/stolen", {}, "UNSIGNED-PAYLOAD")
    expect(wire.send("PUT", f"/{bucket}/stolen", headers | {"content-length": "1", "x-amz-copy-source": f"/{bucket}/ranged"}, b"x"), 403, "AccessDenied")
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "ranged"}, ExpiresIn=3600).removeprefix(cluster.endpoint)
    for changed, code in [(url.replace("ranged", "empty"), "SignatureDoesNotMatch"), (re.sub(r"Expires=\d+", "Expires=600", url), "SignatureDoesNotMatch"),
                          (re.sub(r"Date=\w+", "Date=20200101T000000Z", url), "SignatureDoesNotMatch"),
                          (re.sub(r"Signature=(\w)", lambda digit: f"Signature={(int(digit[1], 16) + 1) % 16:x}", url), "SignatureDoesNotMatch")]:
        expect(wire.send("GET", changed, {"host": wire.host}), 403, code)
    for broken in [re.sub(r"Expires=\d+", "Expires=604801", url), re.sub(r"&X-Amz-Expires=\d+", "", url)]:
        expect(wire.send("GET", broken, {"host": wire.host}), 400, "AuthorizationQueryParametersError")
    expect(wire.send("PUT", url, {"host": wire.host, "content-length": "1"}, b"x"), 403, "SignatureDoesNotMatch")
    past = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=120)
    signer = wire.signer(at=past)
    query = {"X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": f"{wire.key}/{signer.scope}", "X-Amz-Date": signer.date,
             "X-Amz-Expires": "60", "X-Amz-SignedHeaders": "host"}
    encoded = urllib.parse.urlencode(sorted(query.items()), quote_via=urllib.parse.quote, safe="-_.~")
    canonical = f"GET\n/{bucket}/ranged\n{encoded}\nhost:{wire.host}\n\nhost\nUNSIGNED-PAYLOAD"
    text = f"AWS4-HMAC-SHA256\n{signer.date}\n{signer.scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
    expect(wire.send("GET", f"/{bucket}/ranged?{encoded}&X-Amz-Signature={signer.sign(text)}", {"host": wire.host}), 403, "AccessDenied")
    assert_absent(s3, bucket, "stolen")
    good, _ = wire.signer().headers("GET", f"/{bucket}/ranged", {}, EMPTY)
    for value, status, code in [("Basic eDp5", 400, "InvalidArgument"), ("", 403, "AccessDenied"), ("AWS4-HMAC-SHA256 Credential=x", 400, "AuthorizationHeaderMalformed"),
                                ("AWS x:y", 403, "AccessDenied")]:
        expect(wire.send("GET", f"/{bucket}/ranged", good | {"authorization": value}), status, code)
    for change, status, code in [({"x-amz-date": "today"}, 403, "AccessDenied"), ({"x-amz-content-sha256": "rubbish"}, 400, "InvalidArgument")]:
        expect(wire.send("GET", f"/{bucket}/ranged", good | change), status, code)
    expect(wire.send("GET", f"/{bucket}/ranged", {name: value for name, value in good.items() if name != "x-amz-date"}), 403, "AccessDenied")
    expect(wire.send("GET", "/", {"host": wire.host}), 403, "AccessDenied")
    expect(wire.send("GET", f"/{bucket}/ranged?response-content-type=x", {"host": wire.host}), 403, "AccessDenied")


def test_every_operation_needs_valid_credentials(s3, wire, bucket):
    """Every operation that the client library knows, so also those that the gateway gets later."""
    s3.put_object(Bucket=bucket, Key="guarded", Body=b"as it was")
    late = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=1)
    signers = {"wrong": wire.signer(secret="another"), "late": wire.signer(at=late), "foreign": wire.signer(key="OFANOTHERCLUSTER")}
    # A policy may decide by what these contain.
    documents = {"DeleteObjects": b"<Delete><Object><Key>guarded</Key></Object></Delete>", "PutObjectTagging": b"<Tagging><TagSet/></Tagging>"}
    # Not that of a client, which rewrites the routes.
    model = botocore.session.Session().get_service_model("s3")
    assert len(model.operation_names) > 90
    for operation in map(model.operation_model, model.operation_names):
        if operation.name == "WriteGetObjectResponse":
            continue  # Of another service: here its path is an invalid name of a bucket.
        method, target = operation.http["method"], operation.http["requestUri"]
        target, headers = target.replace("{Bucket}", bucket).replace("{Key+}", "guarded"), {}
        for name in operation.input_shape.required_members:
            serialization = operation.input_shape.members[name].serialization
            if serialization.get("location") == "querystring":
                target += f"{'&' if '?' in target else '?'}{serialization['name']}=1"
            elif serialization.get("location") == "header":
                headers[serialization["name"]] = f"{bucket}/guarded"
        responses = {kind: wire.request(method, target, headers=headers, signer=signer) for kind, signer in signers.items()}
        body = documents.get(operation.name, b"")
        digest = base64.b64encode(hashlib.md5(body).digest()).decode()
        responses["no"] = wire.send(method, target, headers | {"host": wire.host, "content-length": str(len(body)), "content-md5": digest}, body)
        if operation.name == "DeleteObjects":
            assert b"<Code>AccessDenied</Code>" in responses.pop("no")[2], "each key has an answer of its own"
        for kind, (status, _, body) in responses.items():
            assert status in (403, 501), f"{operation.name} with {kind} credentials: {status} {body[:200]}"
    assert s3.get_object(Bucket=bucket, Key="guarded")["Body"].read() == b"as it was"
