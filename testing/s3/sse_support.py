"""Clients and checks for the tests of server-side encryption. s3-encryption.sh sets the environment."""

import base64
import hashlib
import itertools
import json
import os
import subprocess
from pathlib import Path

import boto3
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError

DIRECTORY = Path(os.environ["TEST_DIRECTORY"])
SSE = "x-amz-server-side-encryption"
PART = 5 << 20
# Too large to be stored inline.
BLOCK = 200_000
NUMBERS = itertools.count()


def connect(endpoint=os.environ["AWS_ENDPOINT_URL"], signature="s3v4", **credentials):
    config = Config(s3={"addressing_style": "path"}, signature_version=signature, retries={"total_max_attempts": 1})
    return boto3.client("s3", endpoint_url=endpoint, config=config, **credentials)


s3 = connect()


def ashlar(*arguments, stdin=b"", succeeds=True):
    result = subprocess.run([os.environ["ASHLAR"], *arguments], input=stdin, capture_output=True, check=False)
    assert (result.returncode == 0) == succeeds, f"{arguments}: {result.stderr!r}"
    return result.stdout if succeeds else result.stderr


def new_user(uid):
    key, secret = f"USER{uid}KEY", f"the-secret-of-{uid}"
    ashlar("admin", "key", "create", "--user", str(uid), "--access-key", key, "--secret-key-stdin",
           "--secrets-key", DIRECTORY / "cluster/secrets.key", stdin=secret.encode())
    return connect(aws_access_key_id=key, aws_secret_access_key=secret)


def new_object(client=s3):
    """Returns the name of an object in a new bucket."""
    bucket = f"sse-{os.getpid()}-{next(NUMBERS)}"
    client.create_bucket(Bucket=bucket)
    return {"Bucket": bucket, "Key": "object"}


def path_of(name):
    return f"{name['Bucket']}/{name['Key']}"


def refused(status, code, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except ClientError as error:
        got = (error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"])
        assert got == (status, code), f"expected {status} {code}, got {got}: {error}"
    else:
        raise AssertionError(f"expected {status} {code}, but {call.__name__} succeeded with {sorted(kwargs)}")


def read(client=s3, **parameters):
    return client.get_object(**parameters)["Body"].read()


def digest(algorithm, data):
    return base64.b64encode(hashlib.new(algorithm, data).digest()).decode()


def md5_etag(data):
    return f'"{hashlib.md5(data).hexdigest()}"'


def customer(key, prefix=""):
    return {f"{prefix}SSECustomerAlgorithm": "AES256", f"{prefix}SSECustomerKey": base64.b64encode(key).decode(),
            f"{prefix}SSECustomerKeyMD5": digest("md5", key)}


def customer_headers(key):
    return {f"{SSE}-customer-algorithm": "AES256", f"{SSE}-customer-key": base64.b64encode(key).decode(), f"{SSE}-customer-key-md5": digest("md5", key)}


def start_upload(name, client=s3, **options):
    return {**name, "UploadId": client.create_multipart_upload(**name, **options)["UploadId"]}


def listed(*parts, fields=("ETag",)):
    """Returns the parts of a completion from the responses for parts 1, 2 and so on."""
    results = [part.get("CopyPartResult", part) for part in parts]
    return {"Parts": [{"PartNumber": number, **{field: part[field] for field in fields}} for number, part in enumerate(results, 1)]}


def post(name, body, fields, headers=None):
    form = s3.generate_presigned_post(**name, Fields=dict(fields), Conditions=[{field: value} for field, value in fields.items()])
    return urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("file", body)}, headers=headers)


def deny(bucket, action, *conditions):
    statement = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [{**statement, "Condition": c} for c in conditions]}))


def spellings(value):
    """Returns a value as it could be stored or logged."""
    text = base64.b64encode(value).rstrip(b"=")
    return [value, value.hex().encode(), text, text.replace(b"+", b"%2B").replace(b"/", b"%2F")]


def traces(body):
    """Returns the byte strings that would reveal a content."""
    return [body[:24], *spellings(hashlib.md5(body).digest()), *spellings(hashlib.sha256(body).digest())]


def assert_not_stored(secrets):
    """Searches all volumes, states and logs. An object without encryption proves that the search works."""
    control = os.urandom(BLOCK)
    s3.put_object(**new_object(), Body=control, ChecksumAlgorithm="SHA256")
    missing = {control[:24], hashlib.md5(control).hexdigest().encode(), digest("sha256", control).encode()}
    for directory, _, files in os.walk(DIRECTORY):
        for path in (Path(directory, file) for file in files):
            try:
                content = path.read_bytes().rstrip(b"\0") + bytes(32) if path.is_file() else b""
            except FileNotFoundError:
                continue
            missing = {value for value in missing if value not in content}
            found = [secret for secret in secrets if secret in content]
            assert not found, f"{path} contains {found}"
    assert not missing, f"the search does not find {missing}"
