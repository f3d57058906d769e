#!/usr/bin/env python3
"""Tests SSE-C in a cluster without a master key, beside a gateway of the last release."""

import os

import claims
from sse_support import connect, customer, listed, new_object, read, refused, s3, start_upload

released = connect(os.environ["RELEASED_ENDPOINT_URL"])
KEY = customer(os.urandom(32))


def named_keys_need_a_master_key():
    name = new_object()
    refused(501, "NotImplemented", s3.put_object, **name, ServerSideEncryption="AES256")
    refused(501, "NotImplemented", s3.put_bucket_encryption, Bucket=name["Bucket"],
            ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]})


def released_gateway_cannot_use_an_upload_or_its_object():
    name = new_object()
    other = {**name, "Key": "other"}
    released.put_object(**other, Body=b"plain")
    upload = start_upload(name, **KEY)
    parts = listed(s3.upload_part(**upload, **KEY, PartNumber=1, Body=b"secret"))
    refused(500, "InternalError", released.upload_part, **upload, PartNumber=1, Body=b"plain")
    refused(500, "InternalError", released.upload_part_copy, **upload, PartNumber=1, CopySource=other)
    refused(500, "InternalError", released.complete_multipart_upload, **upload, MultipartUpload=parts)
    s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    refused(403, "AccessDenied", released.get_object, **name)
    refused(403, "AccessDenied", released.copy_object, **other, CopySource=name)
    refused(403, "AccessDenied", released.upload_part_copy, **start_upload(other), PartNumber=1, CopySource=name)
    assert read(**name, **KEY) == b"secret"


if __name__ == "__main__":
    claims.run([named_keys_need_a_master_key, released_gateway_cannot_use_an_upload_or_its_object])
