"""Access control lists and bucket policies."""

import json
import random

from s3_calls import deny, finish_upload, md5, refused


def test_acls_apply_as_ownership_controls_allow(s3, other, anonymous, bucket):
    s3.put_object(Bucket=bucket, Key="listed", Body=b"1", ACL="private")
    for response in [s3.get_object_acl(Bucket=bucket, Key="listed"), s3.get_bucket_acl(Bucket=bucket)]:
        [grant] = response["Grants"]
        assert grant["Permission"] == "FULL_CONTROL" and grant["Grantee"]["ID"] == response["Owner"]["ID"], response
        assert grant["Grantee"]["Type"] == "CanonicalUser"
    s3.put_object_acl(Bucket=bucket, Key="listed", ACL="private")
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    refused(400, "AccessControlListNotSupported", s3.put_object_acl, Bucket=bucket, Key="listed", ACL="public-read")
    refused(400, "AccessControlListNotSupported", s3.put_bucket_acl, Bucket=bucket, ACL="public-read")
    refused(400, "AccessControlListNotSupported", s3.put_object, Bucket=bucket, Key="listed", Body=b"1", ACL="public-read")
    refused(404, "NoSuchKey", s3.get_object_acl, Bucket=bucket, Key="unlisted")

    # They count once the ownership controls of the bucket let them.
    ownership = lambda name: s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": name}]})
    readable = lambda client, key: client.get_object(Bucket=bucket, Key=key)["Body"].read() == b"1"
    ownership("BucketOwnerPreferred")
    s3.put_object(Bucket=bucket, Key="shown/all", Body=b"1", ACL="public-read")
    s3.put_object(Bucket=bucket, Key="shown/users", Body=b"1")
    s3.put_object_acl(Bucket=bucket, Key="shown/users", ACL="authenticated-read")
    groups = [grant["Grantee"].get("URI", "").rsplit("/", 1)[-1] for grant in s3.get_object_acl(Bucket=bucket, Key="shown/all")["Grants"]]
    assert groups == ["", "AllUsers"], groups
    assert readable(anonymous, "shown/all") and readable(other, "shown/all") and readable(other, "shown/users")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="shown/users")
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="shown/all", Body=b"2")
    refused(403, "AccessDenied", other.put_object_acl, Bucket=bucket, Key="shown/all", ACL="private")
    for outsider in [anonymous, other]:
        refused(403, "AccessDenied", outsider.list_objects_v2, Bucket=bucket)
        refused(403, "AccessDenied", outsider.get_object, Bucket=bucket, Key="listed")
        refused(403, "AccessDenied", outsider.get_object, Bucket=bucket, Key="shown/none")
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    assert anonymous.list_objects_v2(Bucket=bucket, Prefix="shown/")["KeyCount"] == 2
    refused(404, "NoSuchKey", anonymous.get_object, Bucket=bucket, Key="shown/none")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="listed")
    refused(400, "InvalidBucketAclWithObjectOwnership", ownership, "BucketOwnerEnforced")
    # What is put in its place, and a copy, are the owner's alone.
    s3.copy_object(Bucket=bucket, Key="shown/copy", CopySource=f"{bucket}/shown/all")
    s3.put_object(Bucket=bucket, Key="shown/all", Body=b"1")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="shown/copy")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="shown/all")
    upload = s3.create_multipart_upload(Bucket=bucket, Key="shown/all", ACL="public-read")["UploadId"]
    part = s3.upload_part(Bucket=bucket, Key="shown/all", UploadId=upload, PartNumber=1, Body=b"1")
    finish_upload(s3, bucket, "shown/all", upload, [{"PartNumber": 1, "ETag": part["ETag"]}])
    assert readable(anonymous, "shown/all")
    block = {"BlockPublicAcls": True, "IgnorePublicAcls": True, "BlockPublicPolicy": False, "RestrictPublicBuckets": False}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="shown/all")
    refused(403, "AccessDenied", s3.put_object, Bucket=bucket, Key="shown/all", Body=b"1", ACL="public-read")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, ACL="private")
    refused(501, "NotImplemented", s3.put_bucket_acl, Bucket=bucket, ACL="public-read-write")
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    refused(404, "OwnershipControlsNotFoundError", s3.get_bucket_ownership_controls, Bucket=bucket)
    assert readable(anonymous, "shown/all")
    ownership("BucketOwnerEnforced")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="shown/all")
    response = s3.get_object_attributes(Bucket=bucket, Key="listed", ObjectAttributes=["ETag", "StorageClass", "ObjectSize"])
    assert (response["ETag"].strip('"'), response["StorageClass"], response["ObjectSize"]) == (md5(b"1"), "STANDARD", 1), response
    assert "Checksum" not in response and "ObjectParts" not in response
    got = s3.get_object(Bucket=bucket, Key="listed", ResponseContentType="text/asked", ResponseCacheControl="no-cache",
                        ResponseContentDisposition="inline", ResponseContentLanguage="mi", ResponseContentEncoding="x",
                        ResponseExpires="Thu, 01 Dec 1994 16:00:00 GMT")
    assert (got["ContentType"], got["CacheControl"], got["ContentDisposition"]) == ("text/asked", "no-cache", "inline")
    assert (got["ContentLanguage"], got["ContentEncoding"]) == ("mi", "x")
    assert got["ResponseMetadata"]["HTTPHeaders"]["expires"] == "Thu, 01 Dec 1994 16:00:00 GMT"


def test_policy_can_require_conditional_writes(s3, bucket):
    deny(s3, bucket, "s3:PutObject", {"Null": {"s3:if-none-match": "true"}, "Bool": {"s3:ObjectCreationOperation": "true"}})
    refused(403, "AccessDenied", s3.put_object, Bucket=bucket, Key="once", Body=b"1")
    upload = {"Bucket": bucket, "Key": "once", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="once")["UploadId"]}
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}]}
    refused(403, "AccessDenied", s3.complete_multipart_upload, **upload, MultipartUpload=parts)
    s3.complete_multipart_upload(**upload, MultipartUpload=parts, IfNoneMatch="*")
    s3.delete_bucket_policy(Bucket=bucket)


def test_policy_overrides_mode_bits(s3, other, anonymous, bucket):
    arn = f"arn:aws:s3:::{bucket}"
    key, body = "policed/open", b"for everybody"
    s3.put_object(Bucket=bucket, Key=key, Body=body)
    s3.put_object(Bucket=bucket, Key="policed/closed", Body=b"for few")

    def put(*statements):
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": list(statements)}))

    def allow(principal, action, resource, **fields):
        return {"Effect": "Allow", "Principal": principal, "Action": action, "Resource": resource, **fields}

    refused(404, "NoSuchBucketPolicy", s3.get_bucket_policy, Bucket=bucket)
    for outsider in [anonymous, other]:
        refused(403, "AccessDenied", outsider.get_object, Bucket=bucket, Key=key)
        refused(403, "AccessDenied", outsider.list_objects_v2, Bucket=bucket)
        refused(403, "AccessDenied", outsider.put_bucket_policy, Bucket=bucket, Policy="{}")
    refused(404, "NoSuchBucket", anonymous.get_object, Bucket="no-such-bucket-here", Key=key)

    put(allow("*", "s3:GetObject", f"{arn}/policed/open*"))
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"][0]["Action"] == "s3:GetObject"
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    for outsider in [anonymous, other]:
        assert outsider.get_object(Bucket=bucket, Key=key)["Body"].read() == body
        refused(403, "AccessDenied", outsider.get_object, Bucket=bucket, Key="policed/closed")
        refused(403, "AccessDenied", outsider.get_object, Bucket=bucket, Key="policed/open-and-missing")
        refused(403, "AccessDenied", outsider.put_object, Bucket=bucket, Key=key, Body=b"x")
        refused(403, "AccessDenied", outsider.delete_object, Bucket=bucket, Key=key)
        errors = outsider.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key}]})["Errors"]
        assert [error["Code"] for error in errors] == ["AccessDenied"], errors

    # What the other puts by the policy is the owner's.
    number = s3.list_buckets()["Owner"]["ID"]
    put(allow({"AWS": "arn:aws:iam:::user/4242"}, ["s3:PutObject", "s3:ListBucket"], [arn, f"{arn}/policed/*"]),
        allow("*", "s3:ListBucket", arn, Condition={"StringEquals": {"s3:prefix": "policed/"}}))
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    other.put_object(Bucket=bucket, Key="policed/by-another", Body=b"1")
    listed = s3.list_objects_v2(Bucket=bucket, Prefix="policed/by", FetchOwner=True)["Contents"]
    assert listed[0]["Owner"]["ID"] == number, listed
    refused(403, "AccessDenied", other.get_object, Bucket=bucket, Key="policed/by-another")
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="elsewhere", Body=b"1")
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="policed/tagged", Body=b"1", Tagging="a=b")
    assert anonymous.list_objects_v2(Bucket=bucket, Prefix="policed/")["KeyCount"] == 3
    refused(403, "AccessDenied", anonymous.list_objects_v2, Bucket=bucket)

    # A Deny binds the owner too, but for the policy itself.
    put(allow("*", "s3:*", [arn, f"{arn}/*"]),
        {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": [arn, f"{arn}/policed/*"]})
    refused(403, "AccessDenied", s3.get_object, Bucket=bucket, Key=key)
    refused(403, "AccessDenied", s3.list_objects_v2, Bucket=bucket)
    refused(403, "AccessDenied", other.get_bucket_policy, Bucket=bucket)
    s3.get_bucket_policy(Bucket=bucket)

    # A public policy gives nothing while the bucket restricts it, and no other can be put while it is blocked.
    put(allow("*", "s3:GetObject", f"{arn}/*"))
    refused(404, "NoSuchPublicAccessBlockConfiguration", s3.get_public_access_block, Bucket=bucket)
    block = {"BlockPublicAcls": False, "IgnorePublicAcls": False, "BlockPublicPolicy": True, "RestrictPublicBuckets": True}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
    assert s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"] == block
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key=key)
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    refused(403, "AccessDenied", put, allow("*", "s3:GetObject", f"{arn}/*"))
    put(allow({"AWS": "4242"}, "s3:GetObject", f"{arn}/*"))
    assert other.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    s3.delete_public_access_block(Bucket=bucket)

    refused(400, "MalformedPolicy", put, allow("*", "s3:GetObject", "arn:aws:s3:::another-bucket/*"))
    refused(400, "MalformedPolicy", put,
            allow("*", "s3:GetObject", f"{arn}/*", Condition={"StringEquals": {"aws:PrincipalOrgID": "o-1"}}))
    refused(403, "403", s3.head_bucket, Bucket=bucket, ExpectedBucketOwner="123456789012")

    # Who may list the prefix may know that nothing is there, and a version has a right of its own.
    put(allow("*", "s3:ListBucket", arn, Condition={"StringLike": {"s3:prefix": "policed/*"}}), allow("*", "s3:GetObjectVersion", f"{arn}/policed/*"))
    refused(404, "NoSuchKey", anonymous.get_object, Bucket=bucket, Key="policed/none", VersionId="null")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="elsewhere")
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key=key)
    assert anonymous.get_object(Bucket=bucket, Key=key, VersionId="null")["Body"].read() == body

    # Tags decide, those that are there and those that are to come; and names of users of the cluster.
    s3.put_object_tagging(Bucket=bucket, Key=key, Tagging={"TagSet": [{"Key": "open", "Value": "yes"}]})
    put(allow("*", "s3:GetObject", f"{arn}/*", Condition={"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}),
        allow({"AWS": "arn:aws:iam:::user/other-user"}, ["s3:PutObject", "s3:PutObjectTagging"], f"{arn}/policed/*",
              Condition={"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["team"]}, "Null": {"s3:if-none-match": "true"}}))
    assert anonymous.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    refused(403, "AccessDenied", anonymous.get_object, Bucket=bucket, Key="policed/closed")
    other.put_object(Bucket=bucket, Key="policed/by-another", Body=b"1", Tagging="team=a")
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="policed/by-another", Body=b"1", Tagging="cost=a")
    refused(403, "AccessDenied", other.put_object, Bucket=bucket, Key="policed/never", Body=b"1", IfNoneMatch="*")
    tag = lambda name: other.put_object_tagging(Bucket=bucket, Key="policed/by-another", Tagging={"TagSet": [{"Key": name, "Value": "b"}]})
    tag("team")
    refused(403, "AccessDenied", tag, "cost")
    refused(400, "MalformedPolicy", put, allow({"AWS": "arn:aws:iam:::user/nobody-here"}, "s3:GetObject", f"{arn}/*"))

    # A copy out of another's bucket is read with the right to read it.
    own = f"{bucket}-of-another"
    other.create_bucket(Bucket=own)
    large = random.Random(7).randbytes(6 << 20)
    s3.put_object(Bucket=bucket, Key="policed/large", Body=large, Tagging="open=yes", Metadata={"a": "b"})
    for source in [key, "policed/large"]:
        content = s3.get_object(Bucket=bucket, Key=source)
        copied = other.copy_object(Bucket=own, Key="copy", CopySource=f"{bucket}/{source}")["CopyObjectResult"]
        got = other.get_object(Bucket=own, Key="copy")
        assert (got["Body"].read(), copied["ETag"], got["Metadata"]) == (content["Body"].read(), content["ETag"], content["Metadata"])
    upload = other.create_multipart_upload(Bucket=own, Key="parts")["UploadId"]
    part = other.upload_part_copy(Bucket=own, Key="parts", UploadId=upload, PartNumber=1, CopySource=f"{bucket}/policed/large", CopySourceRange="bytes=5-5242999")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
    other.complete_multipart_upload(Bucket=own, Key="parts", UploadId=upload, MultipartUpload=parts)
    assert other.get_object(Bucket=own, Key="parts")["Body"].read() == large[5:5243000]
    refused(403, "AccessDenied", other.copy_object, Bucket=own, Key="copy", CopySource=f"{bucket}/policed/closed")
    for name in ["copy", "parts"]:
        other.delete_object(Bucket=own, Key=name)
    other.delete_bucket(Bucket=own)
    s3.delete_object(Bucket=bucket, Key="policed/large")
    s3.delete_bucket_policy(Bucket=bucket)
    refused(403, "AccessDenied", other.get_object, Bucket=bucket, Key=key)
    for name in ["open", "closed", "by-another"]:
        s3.delete_object(Bucket=bucket, Key=f"policed/{name}")
