"""Calls for the tests of versions, object lock, lifecycle rules and snapshots."""

import datetime
import json
import re
import urllib.request
from typing import Any

import urllib3
from harness.wait import TIMEOUT
from s3_cluster import S3Client

DAY = datetime.timedelta(days=1)
# Too large to be stored inline, so copies share its blocks.
LARGE = bytes(range(256)) * 1024


def put(s3: S3Client, bucket: str, key: str, body: bytes = b"", **options: Any) -> dict[str, str]:
    """Returns the arguments that name the new version."""
    return {"Bucket": bucket, "Key": key, "VersionId": s3.put_object(Bucket=bucket, Key=key, Body=body, **options).get("VersionId", "null")}


def post_form(s3: S3Client, bucket: str, key: str, body: bytes, fields: dict[str, str] | None = None) -> urllib3.BaseHTTPResponse:
    form = s3.generate_presigned_post(bucket, key, Fields=fields, Conditions=[{name: value} for name, value in (fields or {}).items()])
    return urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("upload", body)}, timeout=TIMEOUT, retries=False)


def history(s3: S3Client, bucket: str, **options: Any) -> list[tuple[str, str]]:
    """Returns the keys and ids of versions and markers in the order of the response, which boto3 does not keep."""
    with urllib.request.urlopen(s3.generate_presigned_url("list_object_versions", {"Bucket": bucket, **options})) as response:
        return re.findall(r"<Key>(.*?)</Key>.*?<VersionId>(.*?)</VersionId>", response.read().decode())


def set_policy(s3: S3Client, bucket: str, *statements: tuple[Any, ...]) -> None:
    def statement(effect: str, actions: str, keys: str, condition: dict[str, Any] | None = None) -> dict[str, Any]:
        return {"Effect": effect, "Principal": "*", "Action": [f"s3:{action}" for action in actions.split()],
                "Resource": f"arn:aws:s3:::{bucket}{keys}", **({"Condition": condition} if condition else {})}

    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement(*one) for one in statements]}))
