"""The keys of objects, and their listings."""

from s3_calls import keys, refused
from s3_wire import content_md5, expect


def test_listing_is_sorted_by_key(s3, bucket):
    names = ["l/foo/a", "l/foo/b/c", "l/foo-1", "l/foo.txt", "l/foo0", "l/ x", "l/a+b", "l/\u00e9", "l/z/"]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name, Body=b"")
    flat = sorted(names, key=lambda name: name.encode())
    assert keys(s3, bucket, Prefix="l/") == flat
    for size in [1, 2, 3]:
        assert keys(s3, bucket, Prefix="l/", PaginationConfig={"PageSize": size}) == flat
        pages = s3.get_paginator("list_objects").paginate(Bucket=bucket, Prefix="l/", PaginationConfig={"PageSize": size})
        assert [item["Key"] for page in pages for item in page.get("Contents", [])] == flat
    page = s3.list_objects_v2(Bucket=bucket, Prefix="l/", Delimiter="/")
    assert [prefix["Prefix"] for prefix in page["CommonPrefixes"]] == ["l/foo/", "l/z/"]
    assert [item["Key"] for item in page["Contents"]] == [name for name in flat if "/" not in name[2:]]
    assert keys(s3, bucket, Prefix="l/", StartAfter="l/foo.txt") == flat[flat.index("l/foo.txt") + 1:]
    versions = s3.list_object_versions(Bucket=bucket, Prefix="l/")["Versions"]
    assert [(item["Key"], item["VersionId"]) for item in versions] == [(name, "null") for name in flat]


def test_invalid_and_conflicting_keys_are_refused(s3, bucket):
    s3.put_object(Bucket=bucket, Key="r/x", Body=b"1")
    refused(409, "ExistingObjectIsDirectory", s3.put_object, Bucket=bucket, Key="r", Body=b"1")
    refused(409, "ObjectParentIsFile", s3.put_object, Bucket=bucket, Key="r/x/y", Body=b"1")
    refused(400, "InvalidArgument", s3.put_object, Bucket=bucket, Key="r/..", Body=b"1")
    refused(400, "InvalidArgument", s3.put_object, Bucket=bucket, Key="r/dir/", Body=b"1")
    for long in ["k" * 256, "k/" * 513]:
        refused(400, "KeyTooLongError", s3.put_object, Bucket=bucket, Key=long, Body=b"1")
    s3.put_object(Bucket=bucket, Key="r/dir/", Body=b"")
    s3.head_object(Bucket=bucket, Key="r/dir/")
    refused(404, "404", s3.head_object, Bucket=bucket, Key="r/dir")


def test_key_may_have_empty_and_dot_components(s3, bucket):
    """`//`, `.` and `..` mean nothing in a key."""
    names = ["/odd", "odd/-", "odd/../x", "odd/./x", "odd/.x", "odd//", "odd///x", "odd//x", "odd/0"]
    for name in names:
        s3.put_object(Bucket=bucket, Key=name, Body=name.encode() if name[-1] != "/" else b"")
    for name in names:
        assert s3.get_object(Bucket=bucket, Key=name)["Body"].read() == (name.encode() if name[-1] != "/" else b"")
    for size in range(1, 4):
        assert keys(s3, bucket, Prefix="odd/", PaginationConfig={"PageSize": size}) == names[1:]
    for prefix in ["/", "odd/.", "odd/..", "odd/./", "odd//", "odd///"]:
        assert keys(s3, bucket, Prefix=prefix) == [name for name in names if name.startswith(prefix)], prefix
    level = s3.list_objects_v2(Bucket=bucket, Prefix="odd/", Delimiter="/")
    assert [item["Prefix"] for item in level["CommonPrefixes"]] == ["odd/../", "odd/./", "odd//"], level
    for after in names:
        assert keys(s3, bucket, Prefix="odd/", StartAfter=after) == [name for name in names[1:] if name > after], after
    s3.copy_object(Bucket=bucket, Key="odd/./copy", CopySource={"Bucket": bucket, "Key": "odd//x"})
    assert s3.get_object(Bucket=bucket, Key="odd/./copy")["Body"].read() == b"odd//x"
    upload = s3.create_multipart_upload(Bucket=bucket, Key="odd//parts")["UploadId"]
    assert [item["Key"] for item in s3.list_multipart_uploads(Bucket=bucket, Prefix="odd//")["Uploads"]] == ["odd//parts"]
    assert not s3.list_multipart_uploads(Bucket=bucket, Prefix="odd/.").get("Uploads")
    part = s3.upload_part(Bucket=bucket, Key="odd//parts", UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
    s3.complete_multipart_upload(Bucket=bucket, Key="odd//parts", UploadId=upload,
                                 MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part}]})
    created = [*names, "odd/./copy", "odd//parts"]
    deleted = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": name} for name in created]})
    assert len(deleted["Deleted"]) == len(created) and keys(s3, bucket, Prefix="odd/") == keys(s3, bucket, Prefix="/") == []


def test_control_characters_in_keys_are_escaped(s3, wire, bucket):
    """Who asks for keys that are encoded as URLs, as Amazon's own client does, gets no references."""
    odd = {"odd/\x01\x1f": "odd/&#x1;&#x1f;", "odd/\r\n": "odd/&#13;\n", "odd/\ufffe\uffff": "odd/&#xfffe;&#xffff;", "odd/&<": "odd/&amp;&lt;"}
    for key in odd:
        s3.put_object(Bucket=bucket, Key=key, Body=b"1")
    assert {item["Key"] for item in s3.list_objects_v2(Bucket=bucket, Prefix="odd/")["Contents"]} == set(odd)
    for kind in ["", "&list-type=2", "&versions="]:
        status, _, body = wire.request("GET", f"/{bucket}?prefix=odd%2F{kind}")
        assert status == 200 and all(f"<Key>{escaped}</Key>" in body.decode() for escaped in odd.values()), (kind, body)
    status, _, body = wire.request("POST", f"/{bucket}/odd/%01?uploads=")
    assert status == 200 and b"<Key>odd/&#x1;</Key>" in body, body
    expect(wire.request("GET", f"/{bucket}/odd/%02"), 404, "NoSuchKey")
    # No reader of XML is so strict with what it is sent.
    sent = [key.replace("&", "&amp;").replace("<", "&lt;").replace("\r", "&#13;") for key in odd]
    document = f"<Delete>{''.join(f'<Object><Key>{key}</Key></Object>' for key in sent)}</Delete>".encode()
    status, _, body = wire.request("POST", f"/{bucket}?delete=", document, {"content-md5": content_md5(document)})
    assert status == 200 and all(f"<Deleted><Key>{escaped}</Key>" in body.decode() for escaped in odd.values()), body
    assert s3.list_objects_v2(Bucket=bucket, Prefix="odd/")["KeyCount"] == 0
