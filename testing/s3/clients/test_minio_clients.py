"""What applications expect that have been used with MinIO."""

import base64
import json
import re
import zlib
from urllib.parse import quote

import pytest
from s3_calls import begin_upload, finish_upload, keys, new_bucket, read, remove_bucket
from s3_wire import RawClient, content_md5, expect
from test_forms import form

DISPOSITION = 'attachment; filename="Müller 報告.pdf"'
DOMAIN = "s3.example.test"


def element(name, response):
    return re.search(f"<{name}>(.*?)</{name}>", response[2].decode())[1]


def store_part(s3, bucket, key):
    upload = begin_upload(s3, bucket, key)
    return upload, {"PartNumber": 1, "ETag": s3.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=1, Body=b"part")["ETag"]}


def allow_everyone(s3, bucket):
    statement = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def send_document(wire, method, target, text):
    return wire.request(method, target, text.encode(), {"content-md5": content_md5(text.encode())})


@pytest.fixture(scope="module")
def with_domain(cluster):
    wire = RawClient(cluster)
    wire.host = cluster.start_gateway("s3", "s3-domain", {"s3": {"domains": [DOMAIN]}})
    yield wire
    cluster.kill("s3-domain")


def test_ranges_of_an_empty_object(s3, wire, bucket):
    s3.put_object(Bucket=bucket, Key="empty", Body=b"")
    refusal = expect(wire.request("GET", f"/{bucket}/empty", headers={"range": "bytes=0-8388607"}), 416, "InvalidRange")
    assert refusal[1]["content-type"] == "application/xml"
    assert (element("ActualObjectSize", refusal), element("RangeRequested", refusal)) == ("0", "bytes=0-8388607")
    assert expect(wire.request("GET", f"/{bucket}/empty", headers={"range": "bytes=-1"}), 200)[2] == b""


def test_checksum_algorithm_may_be_in_lower_case(wire, bucket):
    created = expect(wire.request("POST", f"/{bucket}/key?uploads", headers={"x-amz-checksum-algorithm": "crc32c"}), 200)
    assert created[1]["x-amz-checksum-algorithm"] == "CRC32C"
    expect(wire.request("DELETE", f"/{bucket}/key?uploadId={element('UploadId', created)}"), 204)


def test_new_objects_are_named_by_their_urls(cluster, s3, wire, with_domain, bucket):
    key, escaped = "my film#1/é&.mp4", "my%20film%231/%C3%A9%26.mp4"
    url = f"{cluster.endpoint}/{bucket}/{escaped}"
    upload, part = store_part(s3, bucket, key)
    assert finish_upload(s3, bucket, key, upload, [part])["Location"] == url
    # A repeated completion, through a proxy and a virtual host.
    document = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{part['ETag']}</ETag></Part></CompleteMultipartUpload>"
    headers = {"host": f"{bucket}.{DOMAIN}", "x-forwarded-proto": "https"}
    repeated = expect(with_domain.request("POST", f"/{escaped}?uploadId={upload}", document.encode(), headers), 200)
    assert element("Location", repeated) == f"https://{bucket}.{DOMAIN}/{escaped}"

    allow_everyone(s3, bucket)
    assert expect(form(wire, bucket, {"key": key}, b"x"), 204)[1]["location"] == url
    assert element("Location", expect(form(wire, bucket, {"key": key, "success_action_status": "201"}, b"x"), 201)) == url
    redirection = expect(form(wire, bucket, {"key": key, "success_action_redirect": "http://app.test/done"}, b"x"), 303)
    assert redirection[1]["location"].startswith("http://app.test/done?")


@pytest.mark.parametrize("root", ["CompleteMultipartUpload", "CompletedMultipartUpload"])
def test_upload_is_completed_with_its_listed_parts(s3, wire, bucket, root):
    assert s3.list_parts(Bucket=bucket, Key="k", UploadId=begin_upload(s3, bucket, "k"))["NextPartNumberMarker"] == 0
    target = f"/{bucket}/k?uploadId={store_part(s3, bucket, 'k')[0]}"
    listing = expect(wire.request("GET", target), 200)
    assert (element("NextPartNumberMarker", listing), element("IsTruncated", listing)) == ("1", "false")
    document = f"<{root}><Part>{element('Part', listing)}</Part></{root}>".encode()
    assert b"<LastModified>" in document
    expect(wire.request("POST", target, document, signer=wire.signer(secret="wrong")), 403, "SignatureDoesNotMatch")
    assert wire.request("POST", target, document, digest="0" * 64)[0] != 200
    expect(wire.request("POST", target, document), 200)
    assert read(s3, Bucket=bucket, Key="k") == b"part"


def test_standard_headers_keep_their_utf8(s3, wire, bucket):
    fields = {"Bucket": bucket, "ContentDisposition": DISPOSITION, "ContentType": 'text/plain; name="é"'}
    s3.put_object(**fields, Key="put", Body=b"text")
    s3.copy_object(**fields, Key="replaced", CopySource=f"{bucket}/put", MetadataDirective="REPLACE")
    s3.copy_object(Bucket=bucket, Key="copied", CopySource=f"{bucket}/put")
    upload = s3.create_multipart_upload(**fields, Key="uploaded")["UploadId"]
    etag = s3.upload_part(Bucket=bucket, Key="uploaded", UploadId=upload, PartNumber=1, Body=b"text")["ETag"]
    finish_upload(s3, bucket, "uploaded", upload, [{"PartNumber": 1, "ETag": etag}])
    allow_everyone(s3, bucket)
    expect(form(wire, bucket, {"key": "posted", "Content-Disposition": DISPOSITION, "Content-Type": fields["ContentType"]}, b"text"), 204)
    for key in keys(s3, bucket):
        _, headers, body = expect(wire.request("GET", f"/{bucket}/{key}"), 200)
        stored = [headers[name].encode("latin-1").decode() for name in ("content-disposition", "content-type")]
        assert (stored, body) == ([DISPOSITION, fields["ContentType"]], b"text"), key


@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_parameters_keep_their_utf8(s3, wire, bucket, method):
    s3.put_object(Bucket=bucket, Key="k", Body=b"text")
    target = f"/{bucket}/k?response-content-disposition={quote(DISPOSITION)}"
    assert expect(wire.request(method, target), 200)[1]["content-disposition"].encode("latin-1").decode() == DISPOSITION
    assert wire.request(method, f"{target}%0D%0Ax:y")[0] == 400


def test_request_with_utf8_is_verified(s3, wire, bucket):
    def put(checksum, signer):
        declared = {"content-disposition": DISPOSITION, "content-encoding": "aws-chunked", "x-amz-decoded-content-length": "4"}
        declared["x-amz-trailer"] = "x-amz-checksum-crc32"
        headers, seed = signer.headers("PUT", f"/{bucket}/k", declared, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER")
        body = signer.chunks([b"te", b"xt"], seed, b"x-amz-checksum-crc32:" + checksum)
        return wire.send("PUT", f"/{bucket}/k", headers | {"content-disposition": DISPOSITION.encode(), "content-length": str(len(body))}, body)

    checksum = base64.b64encode(zlib.crc32(b"text").to_bytes(4))
    expect(put(b"AAAAAA==", wire.signer()), 400, "BadDigest")
    expect(put(checksum, wire.signer(secret="wrong")), 403, "SignatureDoesNotMatch")
    expect(wire.send("PUT", f"/{bucket}/k", {"host": wire.host, "content-disposition": DISPOSITION.encode(), "content-length": "0"}), 403, "AccessDenied")
    assert keys(s3, bucket) == []
    expect(put(checksum, wire.signer()), 200)
    assert read(s3, Bucket=bucket, Key="k") == b"text"


def test_other_host_is_a_bucket_only_if_it_exists(s3, with_domain, bucket):
    def get(host, path):
        return with_domain.request("GET", path, headers={"host": host})

    s3.put_object(Bucket=bucket, Key="k", Body=b"by path")
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]})
    for host in (DOMAIN, "localhost", "ashlar.storage.svc", "ashlar.storage.svc:80", "s3_1"):
        assert expect(get(host, f"/{bucket}/k"), 200)[2] == b"by path", host
    expect(get(f"absent.{DOMAIN}", f"/{bucket}/k"), 404, "NoSuchBucket")
    expect(with_domain.send("OPTIONS", f"/{bucket}/k", {"host": "localhost", "origin": "http://a", "access-control-request-method": "GET"}), 200)

    site = "www.example.test"
    expect(with_domain.request("PUT", "/", headers={"host": site}), 200)
    s3.put_object(Bucket=site, Key="k", Body=b"by host")
    assert expect(get(site, "/k"), 200)[2] == b"by host"
    remove_bucket(s3, site)

    # No bucket can take the requests for a listed name.
    s3.create_bucket(Bucket=DOMAIN)
    assert expect(get(DOMAIN, f"/{bucket}/k"), 200)[2] == b"by path"
    remove_bucket(s3, DOMAIN)


@pytest.mark.parametrize("extension", ["<ExcludedPrefixes><Prefix>tmp/*</Prefix></ExcludedPrefixes>", "<ExcludeFolders>true</ExcludeFolders>", "<MFADelete>Enabled</MFADelete>"])
def test_unknown_elements_are_refused_unless_they_request_nothing(s3, wire, extension):
    def enable(elements):
        return send_document(wire, "PUT", f"/{bucket}?versioning", f"<VersioningConfiguration><Status>Enabled</Status>{elements}</VersioningConfiguration>")

    bucket = new_bucket(s3)
    assert extension[1:].partition(">")[0] in element("Message", expect(enable(extension), 501, "NotImplemented"))
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
    expect(enable("<ExcludedPrefixes/><ExcludeFolders>false</ExcludeFolders><MFADelete>Disabled</MFADelete>"), 200)
    s3.delete_bucket(Bucket=bucket)


def test_other_spellings_are_accepted(s3, wire, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"")
    listing = expect(wire.request("GET", f"/{bucket}?list-type=2&fetch-owner=True&max-keys=&encoding-type="), 200)
    assert (element("Key", listing), element("ID", listing)) == ("k", "0")
    assert f"<Name>{bucket}</Name>".encode() in expect(wire.request("GET", "//"), 200)[2]
    expect(wire.send("GET", f"/{bucket}?max-keys=", {"host": wire.host}), 403, "AccessDenied")
    deleted = expect(send_document(wire, "POST", f"/{bucket}?delete", "<Delete><Quiet>1</Quiet><Object><Key>k</Key></Object></Delete>"), 200)
    assert (b"<Deleted>" in deleted[2], keys(s3, bucket)) == (False, [])


def test_paths_of_minio_beside_a_bucket_of_that_name(s3, wire, bucket):
    def probe(path):
        return expect(wire.send("GET", f"/minio/health/{path}", {"host": wire.host}), 200)[2]

    assert [probe(path) for path in ("live", "ready", "cluster", "cluster/read")] == [b""] * 4
    assert "ashlar admin" in element("Message", expect(wire.request("GET", "/minio/admin/v3/info"), 501, "NotImplemented"))
    assert "fs watch" in element("Message", expect(wire.request("GET", f"/{bucket}?events=s3%3AObjectCreated"), 501, "NotImplemented"))
    s3.create_bucket(Bucket="minio")
    for key in ("health/live", "admin/v3/info"):
        s3.put_object(Bucket="minio", Key=key, Body=b"text")
        assert read(s3, Bucket="minio", Key=key) == b"text"
    expect(wire.request("GET", "/minio/health/live?events=1"), 200)
    assert probe("live") == b""
    allow_everyone(s3, "minio")
    assert (probe("live"), probe("ready")) == (b"text", b"")
    remove_bucket(s3, "minio")


def test_only_the_check_of_the_cluster_needs_a_namenode(cluster, wire):
    cluster.kill(*cluster.namenodes)
    try:
        expect(wire.send("GET", "/minio/health/live", {"host": wire.host}), 200)
        expect(wire.send("GET", "/minio/health/cluster", {"host": wire.host}), 503, "ServiceUnavailable")
    finally:
        cluster.start()
