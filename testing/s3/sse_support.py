"""Calls and checks for the tests of server-side encryption."""

import base64
import hashlib
import os
from pathlib import Path

import urllib3
from s3_calls import new_bucket

SSE = "x-amz-server-side-encryption"
PART = 5 << 20
# Too large to be stored inline.
BLOCK = 200_000


def new_object(s3):
    """Returns the name of an object in a new bucket."""
    return {"Bucket": new_bucket(s3), "Key": "object"}


def path_of(name):
    return f"{name['Bucket']}/{name['Key']}"


def digest(algorithm, data):
    return base64.b64encode(hashlib.new(algorithm, data).digest()).decode()


def md5_etag(data):
    return f'"{hashlib.md5(data).hexdigest()}"'


def customer(key, prefix=""):
    return {f"{prefix}SSECustomerAlgorithm": "AES256", f"{prefix}SSECustomerKey": base64.b64encode(key).decode(),
            f"{prefix}SSECustomerKeyMD5": digest("md5", key)}


def customer_headers(key):
    return {f"{SSE}-customer-algorithm": "AES256", f"{SSE}-customer-key": base64.b64encode(key).decode(), f"{SSE}-customer-key-md5": digest("md5", key)}


def start_upload(s3, name, **options):
    return {**name, "UploadId": s3.create_multipart_upload(**name, **options)["UploadId"]}


def listed(*parts, fields=("ETag",)):
    """Returns the parts of a completion from the responses for parts 1, 2 and so on."""
    results = [part.get("CopyPartResult", part) for part in parts]
    return {"Parts": [{"PartNumber": number, **{field: part[field] for field in fields}} for number, part in enumerate(results, 1)]}


def post(s3, name, body, fields, headers=None):
    form = s3.generate_presigned_post(**name, Fields=dict(fields), Conditions=[{field: value} for field, value in fields.items()])
    return urllib3.request("POST", form["url"], fields={**form["fields"], "file": ("file", body)}, headers=headers)


def spellings(value):
    """Returns a value as it could be stored or logged."""
    text = base64.b64encode(value).rstrip(b"=")
    return [value, value.hex().encode(), text, text.replace(b"+", b"%2B").replace(b"/", b"%2F")]


def traces(body):
    """Returns the byte strings that would reveal a content."""
    return [body[:24], *spellings(hashlib.md5(body).digest()), *spellings(hashlib.sha256(body).digest())]


def assert_not_stored(cluster, secrets):
    """Searches all volumes, states and logs. An object without encryption proves that the search works."""
    s3 = cluster.client()
    control = os.urandom(BLOCK)
    s3.put_object(**new_object(s3), Body=control, ChecksumAlgorithm="SHA256")
    missing = {control[:24], hashlib.md5(control).hexdigest().encode(), digest("sha256", control).encode()}
    for directory, _, files in os.walk(cluster.root):
        for path in (Path(directory, file) for file in files):
            try:
                content = path.read_bytes().rstrip(b"\0") + bytes(32) if path.is_file() else b""
            except FileNotFoundError:
                continue
            missing = {value for value in missing if value not in content}
            found = [secret for secret in secrets if secret in content]
            assert not found, f"{path} contains {found}"
    assert not missing, f"the search does not find {missing}"
