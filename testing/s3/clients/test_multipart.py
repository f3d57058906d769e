"""Multipart uploads."""

import base64
import filecmp
import hashlib
import os
import random
import tempfile
import zlib

from s3_calls import begin_upload, finish_upload, md5, refused


def md5s(*bodies):
    return f'"{md5(b"".join(hashlib.md5(body).digest() for body in bodies))}-{len(bodies)}"'


def put_part(s3, bucket, key, upload, number, body, **kwargs):
    done = s3.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=number, Body=body, **kwargs)
    return {"PartNumber": number, "ETag": done["ETag"]}


def test_large_file_is_transferred_in_parts(s3, bucket):
    with tempfile.TemporaryDirectory() as directory:
        sent, downloaded = os.path.join(directory, "sent"), os.path.join(directory, "back")
        with open(sent, "wb") as file:
            file.write(random.Random(64).randbytes(64 << 20))
        s3.upload_file(sent, bucket, "large/file", ExtraArgs={"ContentType": "text/x-large", "Metadata": {"a": "b"}})
        s3.download_file(bucket, "large/file", downloaded)
        assert filecmp.cmp(sent, downloaded, shallow=False)
    head = s3.head_object(Bucket=bucket, Key="large/file")
    assert head["ETag"].endswith('-8"') and head["ContentLength"] == 64 << 20, head
    assert (head["ContentType"], head["Metadata"]) == ("text/x-large", {"a": "b"})
    s3.copy({"Bucket": bucket, "Key": "large/file"}, bucket, "large/copy")
    first, second = (s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in ["large/file", "large/copy"])
    assert first == second


def test_completion_joins_the_listed_parts(s3, bucket):
    one, two, three = (random.Random(at).randbytes(size) for at, size in enumerate([5 << 20, 5 << 20, 12345]))
    upload = begin_upload(s3, bucket, "parts/whole", ContentType="text/x-parts", Metadata={"colour": "blue"}, Tagging="a=b")
    last = put_part(s3, bucket, "parts/whole", upload, 30, three)
    put_part(s3, bucket, "parts/whole", upload, 2, b"not this one")
    first = put_part(s3, bucket, "parts/whole", upload, 1, one)
    put_part(s3, bucket, "parts/whole", upload, 7, b"not used")
    second = put_part(s3, bucket, "parts/whole", upload, 2, two)
    listed = s3.list_parts(Bucket=bucket, Key="parts/whole", UploadId=upload)
    assert [(part["PartNumber"], part["Size"], part["ETag"]) for part in listed["Parts"]] == [
        (1, 5 << 20, f'"{md5(one)}"'), (2, 5 << 20, f'"{md5(two)}"'), (7, 8, f'"{md5(b"not used")}"'), (30, 12345, f'"{md5(three)}"')]
    assert not listed["IsTruncated"] and listed["StorageClass"] == "STANDARD"
    page = s3.list_parts(Bucket=bucket, Key="parts/whole", UploadId=upload, MaxParts=2, PartNumberMarker=1)
    assert [part["PartNumber"] for part in page["Parts"]] == [2, 7] and page["IsTruncated"]
    assert page["NextPartNumberMarker"] == 7
    refused(404, "404", s3.head_object, Bucket=bucket, Key="parts/whole")
    refused(400, "InvalidPartOrder", finish_upload, s3, bucket, "parts/whole", upload, [second, first])
    refused(400, "InvalidPart", finish_upload, s3, bucket, "parts/whole", upload, [first, {"PartNumber": 3, "ETag": second["ETag"]}])
    refused(400, "InvalidPart", finish_upload, s3, bucket, "parts/whole", upload, [first, {"PartNumber": 2, "ETag": first["ETag"]}])
    put_part(s3, bucket, "parts/whole", upload, 31, three)
    refused(400, "EntityTooSmall", finish_upload, s3, bucket, "parts/whole", upload, [first, last, {"PartNumber": 31, "ETag": last["ETag"]}])
    refused(400, "MalformedXML", finish_upload, s3, bucket, "parts/whole", upload, [])
    s3.put_object(Bucket=bucket, Key="guarded", Body=b"2")
    guarded = begin_upload(s3, bucket, "guarded")
    refused(412, "PreconditionFailed", finish_upload, s3, bucket, "guarded", guarded, [put_part(s3, bucket, "guarded", guarded, 1, b"1")], IfNoneMatch="*")
    s3.abort_multipart_upload(Bucket=bucket, Key="guarded", UploadId=guarded)
    done = finish_upload(s3, bucket, "parts/whole", upload, [first, second, last])
    assert done["ETag"] == md5s(one, two, three), done
    assert finish_upload(s3, bucket, "parts/whole", upload, [first, second, last])["ETag"] == done["ETag"], "asked again"
    refused(404, "NoSuchUpload", finish_upload, s3, bucket, "parts/whole", upload, [first, second])
    refused(404, "NoSuchUpload", s3.list_parts, Bucket=bucket, Key="parts/whole", UploadId=upload)
    got = s3.get_object(Bucket=bucket, Key="parts/whole")
    assert got["Body"].read() == one + two + three
    assert (got["ContentType"], got["Metadata"], got["TagCount"]) == ("text/x-parts", {"colour": "blue"}, 1)
    for number, body in [(1, one), (2, two), (3, three)]:
        part = s3.get_object(Bucket=bucket, Key="parts/whole", PartNumber=number)
        assert part["Body"].read() == body and part["PartsCount"] == 3, number
        assert part["ResponseMetadata"]["HTTPStatusCode"] == 206
    assert s3.head_object(Bucket=bucket, Key="parts/whole", PartNumber=2)["ContentLength"] == 5 << 20
    refused(416, "416", s3.head_object, Bucket=bucket, Key="parts/whole", PartNumber=4)
    spanning = s3.get_object(Bucket=bucket, Key="parts/whole", Range=f"bytes={(5 << 20) - 10}-{(10 << 20) + 9}")
    assert spanning["Body"].read() == (one + two + three)[(5 << 20) - 10:(10 << 20) + 10]


def test_invalid_parts_and_uploads_are_refused(s3, bucket):
    upload = begin_upload(s3, bucket, "parts/odd")
    for number in [0, 10001]:
        refused(400, "InvalidArgument", put_part, s3, bucket, "parts/odd", upload, number, b"1")
    refused(404, "NoSuchUpload", put_part, s3, bucket, "parts/odd", "made-up", 1, b"1")
    refused(404, "NoSuchUpload", put_part, s3, bucket, "parts/other", upload, 1, b"1")
    refused(400, "BadDigest", put_part, s3, bucket, "parts/odd", upload, 1, b"1", ContentMD5=base64.b64encode(b"\0" * 16).decode())
    refused(404, "NoSuchBucket", s3.create_multipart_upload, Bucket="no-such-bucket-here", Key="k")
    refused(501, "NotImplemented", s3.create_multipart_upload, Bucket=bucket, Key="k", ServerSideEncryption="aws:kms:dsse")
    refused(400, "InvalidStorageClass", s3.create_multipart_upload, Bucket=bucket, Key="k", StorageClass="GLACIER")
    s3.abort_multipart_upload(Bucket=bucket, Key="parts/odd", UploadId=upload)
    s3.abort_multipart_upload(Bucket=bucket, Key="parts/odd", UploadId=upload)
    refused(404, "NoSuchUpload", put_part, s3, bucket, "parts/odd", upload, 1, b"1")


def test_uploads_are_listed_in_order(s3, bucket):
    names = ["u/a", "u/a", "u/b/1", "u/b/2", "u/c", "v"]
    uploads = [(name, begin_upload(s3, bucket, name)) for name in names]
    listed = s3.list_multipart_uploads(Bucket=bucket, Prefix="u/")
    assert [(item["Key"], item["UploadId"]) for item in listed["Uploads"]] == uploads[:-1], listed
    assert listed["Uploads"][0]["Initiator"]["ID"] == listed["Uploads"][0]["Owner"]["ID"]
    grouped = s3.list_multipart_uploads(Bucket=bucket, Prefix="u/", Delimiter="/")
    assert [prefix["Prefix"] for prefix in grouped["CommonPrefixes"]] == ["u/b/"]
    assert [item["Key"] for item in grouped["Uploads"]] == ["u/a", "u/a", "u/c"]
    pages = s3.get_paginator("list_multipart_uploads").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    assert [item["UploadId"] for page in pages for item in page.get("Uploads", [])] == [upload for _, upload in uploads]
    for name, upload in uploads:
        s3.abort_multipart_upload(Bucket=bucket, Key=name, UploadId=upload)
    assert not s3.list_multipart_uploads(Bucket=bucket).get("Uploads")


def test_object_checksum_combines_part_checksums(s3, bucket):
    bodies = [random.Random(at).randbytes(size) for at, size in enumerate([5 << 20, 777])]
    for algorithm, kind in [("CRC32", "COMPOSITE"), ("CRC32", "FULL_OBJECT"), ("SHA256", "COMPOSITE"), ("SHA1", "COMPOSITE")]:
        key = f"sums/{algorithm}-{kind}"
        upload = begin_upload(s3, bucket, key, ChecksumAlgorithm=algorithm, ChecksumType=kind)
        parts = []
        for number, body in enumerate(bodies, 1):
            done = s3.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=number, Body=body, ChecksumAlgorithm=algorithm)
            field = f"Checksum{algorithm}"
            parts.append({"PartNumber": number, "ETag": done["ETag"], field: done[field]})
        wrong = [parts[0] | {field: parts[1][field]}, parts[1]]
        refused(400, "InvalidPart", finish_upload, s3, bucket, key, upload, wrong)
        value = finish_upload(s3, bucket, key, upload, parts)[field]
        head = s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED")
        assert (head[field], head["ChecksumType"]) == (value, kind), head
        if kind == "FULL_OBJECT":
            assert base64.b64decode(value) == zlib.crc32(b"".join(bodies)).to_bytes(4, "big")
        else:
            raw = b"".join(base64.b64decode(part[field]) for part in parts)
            sums = {"CRC32": lambda raw: zlib.crc32(raw).to_bytes(4, "big"), "SHA1": lambda raw: hashlib.sha1(raw).digest(),
                    "SHA256": lambda raw: hashlib.sha256(raw).digest()}
            assert value == base64.b64encode(sums[algorithm](raw)).decode() + "-2", value
        attributes = s3.get_object_attributes(Bucket=bucket, Key=key, ObjectAttributes=["ETag", "Checksum", "ObjectParts", "ObjectSize"])
        assert attributes["ObjectSize"] == (5 << 20) + 777 and attributes["Checksum"][field] == value
        assert attributes["ObjectParts"]["TotalPartsCount"] == 2
        assert not attributes["ObjectParts"]["IsTruncated"]
        assert [part[field] for part in attributes["ObjectParts"]["Parts"]] == [part[field] for part in parts]
        head = s3.head_object(Bucket=bucket, Key=key, PartNumber=2, ChecksumMode="ENABLED")
        assert (head[field], head["ChecksumType"], head["PartsCount"]) == (parts[1][field], kind, 2), head
    upload = begin_upload(s3, bucket, "sums/mixed", ChecksumAlgorithm="SHA256")
    refused(400, "InvalidRequest", s3.upload_part, Bucket=bucket, Key="sums/mixed", UploadId=upload, PartNumber=1, Body=b"1",
            ChecksumAlgorithm="CRC32")
    s3.abort_multipart_upload(Bucket=bucket, Key="sums/mixed", UploadId=upload)
    refused(400, "InvalidRequest", s3.create_multipart_upload, Bucket=bucket, Key="k", ChecksumAlgorithm="SHA1",
            ChecksumType="FULL_OBJECT")
