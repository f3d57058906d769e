"""Writing, reading, copying, tagging and deleting objects."""

import base64
import concurrent.futures
import hashlib
import io
import random

import botocore
from botocore.exceptions import ClientError
from s3_calls import keys, md5, refused


def test_object_keeps_its_content_and_metadata(s3, bucket):
    for size in [0, 1, 4096, 16 << 10, (16 << 10) + 1, 300_000, 3 << 20]:
        body = random.Random(size).randbytes(size)
        put = s3.put_object(Bucket=bucket, Key=f"size/{size}", Body=body, ContentType="text/x-claim",
                            CacheControl="no-store", Metadata={"colour": "blue"})
        assert put["ETag"] == f'"{hashlib.md5(body).hexdigest()}"', put["ETag"]
        got = s3.get_object(Bucket=bucket, Key=f"size/{size}")
        assert got["Body"].read() == body
        assert (got["ContentType"], got["CacheControl"], got["Metadata"]) == ("text/x-claim", "no-store", {"colour": "blue"})
        head = s3.head_object(Bucket=bucket, Key=f"size/{size}", ChecksumMode="ENABLED")
        assert head["ContentLength"] == size and head["ETag"] == put["ETag"]
        assert any(name.startswith("Checksum") for name in head), head
    refused(404, "NoSuchKey", s3.get_object, Bucket=bucket, Key="size/none")
    refused(404, "404", s3.head_object, Bucket=bucket, Key="size")


def test_ranges_are_exact(s3, bucket):
    body = random.Random(7).randbytes(1_500_000)
    s3.put_object(Bucket=bucket, Key="ranged", Body=body)
    for header, part in [("bytes=0-0", body[:1]), ("bytes=5-1048580", body[5:1048581]), ("bytes=-100", body[-100:]),
                         ("bytes=1499999-", body[-1:]), ("bytes=-9000000", body), ("bytes=100-99999999", body[100:])]:
        got = s3.get_object(Bucket=bucket, Key="ranged", Range=header)
        assert got["ResponseMetadata"]["HTTPStatusCode"] == 206, header
        assert got["Body"].read() == part, header
    refused(416, "InvalidRange", s3.get_object, Bucket=bucket, Key="ranged", Range="bytes=1500000-")


def test_preconditions_are_enforced_atomically(s3, bucket):
    put = s3.put_object(Bucket=bucket, Key="guarded", Body=b"1", IfNoneMatch="*")
    etag = put["ETag"]
    refused(412, "PreconditionFailed", s3.put_object, Bucket=bucket, Key="guarded", Body=b"2", IfNoneMatch="*")
    refused(412, "PreconditionFailed", s3.put_object, Bucket=bucket, Key="guarded", Body=b"2", IfMatch='"other"')
    refused(404, "NoSuchKey", s3.put_object, Bucket=bucket, Key="unguarded", Body=b"2", IfMatch=etag)
    refused(412, "PreconditionFailed", s3.get_object, Bucket=bucket, Key="guarded", IfMatch='"other"')
    refused(304, "304", s3.get_object, Bucket=bucket, Key="guarded", IfNoneMatch=etag)
    refused(412, "PreconditionFailed", s3.delete_object, Bucket=bucket, Key="guarded", IfMatch='"other"')
    s3.put_object(Bucket=bucket, Key="guarded", Body=b"2", IfMatch=etag)
    assert s3.get_object(Bucket=bucket, Key="guarded")["Body"].read() == b"2"

    def race(at):
        try:
            s3.put_object(Bucket=bucket, Key="raced", Body=str(at).encode() * 40_000, IfNoneMatch="*")
            return at
        except ClientError as error:
            assert error.response["Error"]["Code"] == "PreconditionFailed", error
            return None

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        winners = [at for at in pool.map(race, range(64)) if at is not None]
    assert len(winners) == 1, winners
    assert s3.get_object(Bucket=bucket, Key="raced")["Body"].read() == str(winners[0]).encode() * 40_000


def test_delete_removes_empty_parents(s3, bucket):
    for name in ["d/e/f/1", "d/e/f/2", "d/g"]:
        s3.put_object(Bucket=bucket, Key=name, Body=b"1")
    s3.delete_object(Bucket=bucket, Key="d/g")
    s3.delete_object(Bucket=bucket, Key="d/never")
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": [
        {"Key": "d/e/f/1"}, {"Key": "d/e/f/2", "VersionId": "null"}, {"Key": "d/none"}]})
    assert len(done["Deleted"]) == 3 and not done.get("Errors")
    assert keys(s3, bucket, Prefix="d/") == []
    s3.put_object(Bucket=bucket, Key="d", Body=b"the name is free again")
    s3.delete_object(Bucket=bucket, Key="d")


def test_checksums_are_verified(s3, bucket):
    body = b"123456789" * 1000
    for algorithm in ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"]:
        try:
            put = s3.put_object(Bucket=bucket, Key="summed", Body=body, ChecksumAlgorithm=algorithm)
        except botocore.exceptions.MissingDependencyException:
            continue
        head = s3.head_object(Bucket=bucket, Key="summed", ChecksumMode="ENABLED")
        assert head[f"Checksum{algorithm}"] == put[f"Checksum{algorithm}"]
    wrong = base64.b64encode(b"\0" * 4).decode()
    refused(400, "BadDigest", s3.put_object, Bucket=bucket, Key="wrong", Body=body, ChecksumCRC32=wrong)
    refused(400, "BadDigest", s3.put_object, Bucket=bucket, Key="wrong", Body=body,
            ContentMD5=base64.b64encode(b"\0" * 16).decode())
    refused(404, "404", s3.head_object, Bucket=bucket, Key="wrong")


def test_copy_matches_its_source(cluster, s3, bucket):
    other = f"{bucket}-other"
    s3.create_bucket(Bucket=other)
    for size in [0, 5, 16 << 10, 3 << 20]:
        body = random.Random(size).randbytes(size)
        put = s3.put_object(Bucket=bucket, Key=f"copy/{size} +x", Body=body, ContentType="text/x-copy", Metadata={"a": "b"}, Tagging="t=1")
        source = {"Bucket": bucket, "Key": f"copy/{size} +x"}
        done = s3.copy_object(Bucket=other, Key="deep/copy", CopySource=source)
        assert done["CopyObjectResult"]["ETag"] == put["ETag"]
        got = s3.get_object(Bucket=other, Key="deep/copy")
        assert got["Body"].read() == body
        assert (got["ContentType"], got["Metadata"], got["TagCount"]) == ("text/x-copy", {"a": "b"}, 1)
        s3.copy_object(Bucket=other, Key="deep/copy", CopySource=source, MetadataDirective="REPLACE", Metadata={"c": "d"},
                       TaggingDirective="REPLACE", Tagging="u=2&v=3")
        got = s3.get_object(Bucket=other, Key="deep/copy")
        assert (got["Body"].read(), got["Metadata"], got["TagCount"]) == (body, {"c": "d"}, 2)
        assert got["ContentType"] == "binary/octet-stream"
    location = {"Bucket": bucket, "Key": "copy/5 +x"}
    refused(400, "InvalidRequest", s3.copy_object, CopySource=location, **location)
    s3.copy_object(CopySource=location, MetadataDirective="REPLACE", Metadata={"e": "f"}, **location)
    assert s3.head_object(**location)["Metadata"] == {"e": "f"}
    etag = s3.head_object(**location)["ETag"]
    to = {"Bucket": other, "Key": "to", "CopySource": location}
    refused(412, "PreconditionFailed", s3.copy_object, CopySourceIfMatch='"other"', **to)
    refused(412, "PreconditionFailed", s3.copy_object, CopySourceIfNoneMatch=etag, **to)
    s3.copy_object(CopySourceIfMatch=etag, **to)
    refused(412, "PreconditionFailed", s3.copy_object, IfNoneMatch="*", **to)
    refused(404, "NoSuchKey", s3.copy_object, Bucket=other, Key="to", CopySource={"Bucket": bucket, "Key": "copy/none"})
    refused(404, "NoSuchBucket", s3.copy_object, Bucket=other, Key="to", CopySource={"Bucket": "no-such-bucket-here", "Key": "k"})
    refused(404, "NoSuchBucket", s3.copy_object, Bucket="no-such-bucket-here", Key="to", CopySource=location)
    body = random.Random(1).randbytes(6 << 20)
    s3.put_object(Bucket=bucket, Key="copy/range", Body=body)
    # Of its own accord boto3 asks for a checksum, for which the bytes have to be read.
    plain = cluster.client(request_checksum_calculation="when_required")
    for client, algorithm in [(plain, {}), (s3, {"ChecksumAlgorithm": "CRC32"})]:
        upload = client.create_multipart_upload(Bucket=other, Key="ranges", **algorithm)["UploadId"]
        parts = []
        for number, origin, span in [(1, "copy/range", {"CopySourceRange": "bytes=1-5242880"}), (3, "copy/5 +x", {})]:
            done = s3.upload_part_copy(Bucket=other, Key="ranges", UploadId=upload, PartNumber=number,
                                       CopySource={"Bucket": bucket, "Key": origin}, **span)
            parts.append({"PartNumber": number, "ETag": done["CopyPartResult"]["ETag"]})
        for byte_range, error in [("bytes=0-6291456", (416, "InvalidRange")), ("bytes=5-", (400, "InvalidArgument")), ("0-5", (400, "InvalidArgument"))]:
            refused(*error, s3.upload_part_copy, Bucket=other, Key="ranges", UploadId=upload, PartNumber=9,
                    CopySource={"Bucket": bucket, "Key": "copy/range"}, CopySourceRange=byte_range)
        s3.complete_multipart_upload(Bucket=other, Key="ranges", UploadId=upload, MultipartUpload={"Parts": parts})
        assert s3.get_object(Bucket=other, Key="ranges")["Body"].read() == body[1:5242881] + random.Random(5).randbytes(5)
        if algorithm:
            head = s3.head_object(Bucket=other, Key="ranges", ChecksumMode="ENABLED")
            assert head["ChecksumCRC32"].endswith("-2"), head
    pending_upload = s3.create_multipart_upload(Bucket=other, Key="left")["UploadId"]
    for key in ["deep/copy", "to", "ranges"]:
        s3.delete_object(Bucket=other, Key=key)
    s3.delete_bucket(Bucket=other)
    refused(404, "NoSuchBucket", s3.list_parts, Bucket=other, Key="left", UploadId=pending_upload)


def test_tags_are_stored_and_validated(s3, bucket):
    s3.put_object(Bucket=bucket, Key="tagged", Body=b"1", Tagging="a=1&b%20c=x%2By")
    tags = s3.get_object_tagging(Bucket=bucket, Key="tagged")["TagSet"]
    assert tags == [{"Key": "a", "Value": "1"}, {"Key": "b c", "Value": "x+y"}], tags
    assert s3.head_object(Bucket=bucket, Key="tagged").get("TagCount", 2) == 2
    new = [{"Key": f"k{at}", "Value": "\u00e9 " + "v" * at} for at in range(10)]
    s3.put_object_tagging(Bucket=bucket, Key="tagged", Tagging={"TagSet": new})
    assert s3.get_object_tagging(Bucket=bucket, Key="tagged")["TagSet"] == new
    assert s3.get_object(Bucket=bucket, Key="tagged")["TagCount"] == 10
    for wrong in [new + [{"Key": "more", "Value": ""}], [{"Key": "k" * 129, "Value": ""}], [{"Key": "k", "Value": "v" * 257}],
                  [{"Key": "k", "Value": "1"}, {"Key": "k", "Value": "2"}], [{"Key": "aws:k", "Value": ""}]]:
        refused(400, "InvalidTag", s3.put_object_tagging, Bucket=bucket, Key="tagged", Tagging={"TagSet": wrong})
    s3.delete_object_tagging(Bucket=bucket, Key="tagged")
    assert s3.get_object_tagging(Bucket=bucket, Key="tagged")["TagSet"] == []
    assert "TagCount" not in s3.get_object(Bucket=bucket, Key="tagged")
    refused(404, "NoSuchKey", s3.get_object_tagging, Bucket=bucket, Key="untagged")
    refused(404, "NoSuchKey", s3.put_object_tagging, Bucket=bucket, Key="untagged", Tagging={"TagSet": new})
    refused(404, "NoSuchTagSet", s3.get_bucket_tagging, Bucket=bucket)
    bucket_tags = [{"Key": f"k{at}", "Value": str(at)} for at in range(50)]
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": bucket_tags})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == sorted(bucket_tags, key=lambda tag: tag["Key"])
    refused(400, "InvalidTag", s3.put_bucket_tagging, Bucket=bucket, Tagging={"TagSet": bucket_tags + [{"Key": "x", "Value": ""}]})
    s3.delete_bucket_tagging(Bucket=bucket)
    refused(404, "NoSuchTagSet", s3.get_bucket_tagging, Bucket=bucket)


def test_empty_upload_keeps_its_connection_usable(cluster, bucket):
    """Over one connection, and as a stream: then boto3 waits for a 100 before it sends the body."""
    one = cluster.client(max_pool_connections=1)
    for at in range(3):
        one.put_object(Bucket=bucket, Key="empty/none", Body=io.BytesIO(b""))
        refused(400, "InvalidArgument", one.put_object, Bucket=bucket, Key="empty/..", Body=io.BytesIO(b""))
        put = one.put_object(Bucket=bucket, Key="empty/next", Body=io.BytesIO(b"content"))
        assert put["ETag"] == f'"{md5(b"content")}"', put
