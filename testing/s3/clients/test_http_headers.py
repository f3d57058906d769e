"""Ranges, preconditions and renames, with headers that boto3 does not send."""

from s3_calls import assert_absent
from s3_wire import expect


def test_range_header_follows_http(cluster, s3, wire, bucket):
    body = b"0123456789"
    s3.put_object(Bucket=bucket, Key="ranged", Body=body)
    s3.put_object(Bucket=bucket, Key="empty", Body=b"")
    etag = s3.head_object(Bucket=bucket, Key="ranged")["ETag"]

    def get(range, key="ranged", method="GET", **headers):
        return wire.request(method, f"/{bucket}/{key}", headers={"range": range, **{name.replace("_", "-"): value for name, value in headers.items()}})

    for range, part, content_range in [("bytes=0-0", b"0", "0-0"), ("bytes=-3", b"789", "7-9"), ("bytes=8-", b"89", "8-9"), ("bytes=3-99", b"3456789", "3-9")]:
        status, headers, got = get(range)
        assert (status, got, headers["content-range"]) == (206, part, f"bytes {content_range}/10"), (range, status, got)
    for odd in ["bytes=5-3", "bytes=0-1,3-4", "lines=1-2", "bytes=", "bytes=a-b", "nonsense"]:
        status, headers, got = get(odd)
        assert (status, got) == (200, body) and "content-range" not in headers, (odd, status, got)
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "ranged"}, ExpiresIn=3600)
    status, _, got = wire.send("GET", url.removeprefix(cluster.endpoint), {"host": wire.host, "range": "bytes=1-2,4-5"})
    assert (status, got) == (200, body), (status, got)
    expect(wire.send("GET", f"/{bucket}/ranged", {"host": wire.host, "range": "bytes=1-2,4-5"}), 403, "AccessDenied")
    expect(wire.request("GET", f"/{bucket}/ranged", headers={"range": "x"},
                        signer=wire.signer(secret="wrong")), 403, "SignatureDoesNotMatch")
    for beyond, key in [("bytes=10-", "ranged"), ("bytes=10-12", "ranged"), ("bytes=-0", "ranged"), ("bytes=0-", "empty"), ("bytes=-0", "empty")]:
        _, headers, _ = expect(get(beyond, key), 416, "InvalidRange")
        assert headers["content-range"] == f"bytes */{10 if key == 'ranged' else 0}", headers
    status, headers, got = get("bytes=2-4", method="HEAD")
    assert (status, headers["content-length"], got) == (206, "3", b"")
    assert get("bytes=0-1", if_range=etag)[0] == 206 and get("bytes=0-1", if_range='"other"')[0] == 200
    assert wire.request("GET", f"/{bucket}/ranged", headers={"if-modified-since": "yesterday"})[0] == 200


def test_preconditions_are_evaluated_in_order(s3, wire, bucket):
    put = s3.put_object(Bucket=bucket, Key="guarded", Body=b"1")
    etag, past, future = put["ETag"], "Mon, 01 Jan 2001 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
    for headers, status in [({"if-match": etag, "if-unmodified-since": past}, 200), ({"if-match": '"x"'}, 412), ({"if-match": "*"}, 200),
                            ({"if-unmodified-since": past}, 412), ({"if-unmodified-since": future}, 200),
                            ({"if-none-match": etag, "if-modified-since": past}, 304), ({"if-none-match": '"x"', "if-modified-since": future}, 200),
                            ({"if-modified-since": future}, 304), ({"if-none-match": "*"}, 304), ({"if-match": '"x"', "if-none-match": etag}, 412),
                            ({"if-match": etag.strip('"')}, 200), ({"if-match": etag, "range": "bytes=0-0"}, 206), ({"if-match": '"x"', "range": "bytes=7-"}, 412)]:
        for method in ["GET", "HEAD"]:
            response = wire.request(method, f"/{bucket}/guarded", headers=headers)
            assert response[0] == status, (headers, method, response[0])
            assert method == "GET" or response[2] == b"", "the answer to HEAD has no body"
    expect(wire.request("DELETE", f"/{bucket}/none", headers={"if-match": "*"}), 404, "NoSuchKey")
    expect(wire.request("DELETE", f"/{bucket}/none", headers={"if-match": etag}), 404, "NoSuchKey")
    expect(wire.request("DELETE", f"/{bucket}/none"), 204)
    expect(wire.request("DELETE", f"/{bucket}/guarded", headers={"if-match": '"x"'}), 412, "PreconditionFailed")
    expect(wire.request("DELETE", f"/{bucket}/guarded", headers={"if-match": "*"}), 204)
    expect(wire.request("PUT", f"/{bucket}/guarded", b"2", {"if-match": etag}), 404, "NoSuchKey")


def test_rename_keeps_the_object_and_obeys_preconditions(s3, wire, bucket):
    put = s3.put_object(Bucket=bucket, Key="old/place/object", Body=b"kept", Metadata={"a": "b"})
    s3.put_object(Bucket=bucket, Key="taken", Body=b"there")
    rename = lambda to, source, **headers: wire.request("PUT", f"/{bucket}/{to}?renameObject=",
                                                        headers={"x-amz-rename-source": source, **{n.replace("_", "-"): v for n, v in headers.items()}})
    expect(rename("new/place", "old/place/none"), 404, "NoSuchKey")
    expect(rename("taken", "old/place/object", if_none_match="*"), 412, "PreconditionFailed")
    expect(rename("new/place", "old/place/object", x_amz_rename_source_if_match='"other"'), 412, "PreconditionFailed")
    expect(rename("new/place", f"/{bucket}/old/place/object", if_none_match="*", x_amz_rename_source_if_match=put["ETag"]), 200)
    got = s3.get_object(Bucket=bucket, Key="new/place")
    assert (got["Body"].read(), got["ETag"], got["Metadata"]) == (b"kept", put["ETag"], {"a": "b"})
    assert_absent(s3, bucket, "old/place/object")
    assert not s3.list_objects_v2(Bucket=bucket, Prefix="old/").get("Contents")
    expect(rename("taken", "new/place"), 200)
    assert s3.get_object(Bucket=bucket, Key="taken")["Body"].read() == b"kept"
    expect(wire.request("PUT", f"/{bucket}/x?renameObject=", headers={"x-amz-rename-source": "taken"},
                        signer=wire.signer(secret="wrong")), 403, "SignatureDoesNotMatch")
