"""Calls and checks of boto3 that several test files use."""

import hashlib
import itertools
import json
from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError
from s3_cluster import S3Client

BUCKET_NUMBERS = itertools.count()


def refused(status: int, code: str, call: Callable[..., object], *args: Any, **kwargs: Any) -> dict[str, Any]:
    """Checks that a call fails with this error, and returns the response."""
    with pytest.raises(ClientError) as caught:
        call(*args, **kwargs)
    response = caught.value.response
    got = (response["ResponseMetadata"]["HTTPStatusCode"], response["Error"]["Code"])
    assert got == (status, code), f"expected {status} {code}, got {got}: {caught.value}"
    assert response["ResponseMetadata"]["HTTPHeaders"].get("x-amz-request-id"), "the response has no request id"
    return response


def new_bucket(s3: S3Client, versioning: str = "", **options: Any) -> str:
    # With a fixed width, no name is a prefix of another.
    bucket = f"bucket-{next(BUCKET_NUMBERS):04}"
    s3.create_bucket(Bucket=bucket, **options)
    if versioning:
        set_versioning(s3, bucket, versioning)
    return bucket


def set_versioning(s3: S3Client, bucket: str, status: str) -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def remove_bucket(s3: S3Client, bucket: str) -> None:
    """Deletes a bucket without versions, and its objects."""
    found = keys(s3, bucket)
    for at in range(0, len(found), 1000):
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in found[at:at + 1000]], "Quiet": True})
    s3.delete_bucket(Bucket=bucket)


def keys(s3: S3Client, bucket: str, **options: Any) -> list[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, **options)
    return [item["Key"] for page in pages for item in page.get("Contents", [])]


def read(s3: S3Client, **parameters: Any) -> bytes:
    return s3.get_object(**parameters)["Body"].read()


def assert_absent(s3: S3Client, bucket: str, key: str) -> None:
    refused(404, "404", s3.head_object, Bucket=bucket, Key=key)


def md5(body: bytes) -> str:
    return hashlib.md5(body).hexdigest()


def begin_upload(s3: S3Client, bucket: str, key: str, **options: Any) -> str:
    return s3.create_multipart_upload(Bucket=bucket, Key=key, **options)["UploadId"]


def finish_upload(s3: S3Client, bucket: str, key: str, upload: str, parts: list[dict[str, Any]], **options: Any) -> dict[str, Any]:
    return s3.complete_multipart_upload(Bucket=bucket, Key=key, UploadId=upload, MultipartUpload={"Parts": parts}, **options)


def deny(s3: S3Client, bucket: str, action: str, *conditions: dict[str, Any]) -> None:
    """Sets a policy that denies an action on all objects under each of the conditions."""
    statement = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{bucket}/*"}
    statements = [{**statement, "Condition": condition} for condition in conditions]
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
