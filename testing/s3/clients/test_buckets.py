"""The creation, settings and deletion of buckets."""

from harness.cluster import IS_ENCRYPTED
from s3_calls import new_bucket, refused, remove_bucket
from s3_wire import expect


def test_created_bucket_is_found(s3, bucket):
    s3.head_bucket(Bucket=bucket)
    assert bucket in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]
    assert s3.get_bucket_location(Bucket=bucket)["LocationConstraint"] is None
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
    refused(404, "404", s3.head_bucket, Bucket="no-such-bucket-here")
    refused(404, "NoSuchBucket", s3.list_objects_v2, Bucket="no-such-bucket-here")
    refused(404, "NoSuchBucket", s3.put_object, Bucket="no-such-bucket-here", Key="k", Body=b"1")
    refused(400, "InvalidBucketName", s3.create_bucket, Bucket="192.168.0.1")


def test_bucket_options_are_validated_and_have_defaults(s3, other, wire, bucket):
    name = f"{bucket}-made"
    create = lambda **options: s3.create_bucket(Bucket=name, **options)
    refused(400, "InvalidLocationConstraint", create, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    refused(400, "AccessControlListNotSupported", create, ACL="public-read")
    refused(400, "AccessControlListNotSupported", create, GrantWriteACP="id=1")
    refused(400, "InvalidBucketAclWithObjectOwnership", create, ObjectOwnership="BucketOwnerEnforced", ACL="public-read")
    refused(404, "404", s3.head_bucket, Bucket=name)
    expect(wire.request("PUT", f"/{name}", b"<CreateBucketConfiguration>"), 400, "MalformedXML")
    create(ObjectOwnership="BucketOwnerEnforced", CreateBucketConfiguration={"Tags": [{"Key": "k", "Value": "v"}]})
    assert s3.get_bucket_tagging(Bucket=name)["TagSet"] == [{"Key": "k", "Value": "v"}]
    create()
    refused(409, "BucketAlreadyExists", other.create_bucket, Bucket=name)
    refused(403, "AccessDenied", other.delete_bucket, Bucket=name)
    refused(403, "403", other.head_bucket, Bucket=name)
    listed = s3.list_buckets(Prefix=bucket, MaxBuckets=1)
    assert [bucket["Name"] for bucket in listed["Buckets"]] == [bucket] and listed["Prefix"] == bucket
    listed = s3.list_buckets(Prefix=bucket, ContinuationToken=listed["ContinuationToken"])
    assert [bucket["Name"] for bucket in listed["Buckets"]] == [name] and "ContinuationToken" not in listed
    assert s3.list_buckets(BucketRegion="eu-west-1")["Buckets"] == []
    s3.delete_bucket(Bucket=name)
    refused(404, "NoSuchBucket", s3.delete_bucket, Bucket=name)
    assert s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"]["Rules"] == [{"ObjectOwnership": "BucketOwnerEnforced"}]
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]})
    # To remove what was never there is no error, as for those who clean up.
    for call in [s3.delete_bucket_lifecycle, s3.delete_bucket_encryption, s3.delete_bucket_website, s3.delete_bucket_replication]:
        call(Bucket=bucket)
        refused(404, "NoSuchBucket", call, Bucket="no-such-bucket-here")
        refused(403, "AccessDenied", getattr(other, call.__name__), Bucket=bucket)
    assert s3.get_bucket_request_payment(Bucket=bucket)["Payer"] == "BucketOwner"
    refused(501, "NotImplemented", s3.put_bucket_request_payment, Bucket=bucket, RequestPaymentConfiguration={"Payer": "Requester"})
    assert "LoggingEnabled" not in s3.get_bucket_logging(Bucket=bucket)
    assert "Status" not in s3.get_bucket_accelerate_configuration(Bucket=bucket)
    assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket=bucket)
    for call, code in [(s3.get_bucket_lifecycle_configuration, "NoSuchLifecycleConfiguration"), (s3.get_bucket_website, "NoSuchWebsiteConfiguration"),
                       (s3.get_bucket_replication, "ReplicationConfigurationNotFoundError"),
                       (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError")]:
        refused(404, code, call, Bucket=bucket)
        refused(404, "NoSuchBucket", call, Bucket="no-such-bucket-here")
    if not IS_ENCRYPTED:
        refused(404, "ServerSideEncryptionConfigurationNotFoundError", s3.get_bucket_encryption, Bucket=bucket)
    refused(404, "NoSuchBucket", s3.get_bucket_encryption, Bucket="no-such-bucket-here")


def test_only_an_empty_bucket_is_deleted(s3):
    bucket = new_bucket(s3)
    s3.put_object(Bucket=bucket, Key="d/k", Body=b"1")
    refused(409, "BucketNotEmpty", s3.delete_bucket, Bucket=bucket)
    remove_bucket(s3, bucket)
    refused(404, "404", s3.head_bucket, Bucket=bucket)
