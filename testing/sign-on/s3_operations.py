"""A request for each operation of the S3 gateway, and the actions that Amazon requires for it."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

SERVICE = Path(__file__).resolve().parents[2] / "gateways/s3/src/service.rs"
KEY = "dir/object"
# Placeholders for the names that a test chooses or receives.
BUCKET = "<bucket>"
UPLOAD = "<upload>"


@dataclass
class Operation:
    """The actions, without `s3:`, and the parameters for boto3."""

    actions: list[str]
    parameters: dict[str, Any] = field(default_factory=dict)


def on_bucket(action: str, **parameters: Any) -> Operation:
    return Operation([action], {"Bucket": BUCKET} | parameters)


def on_object(*actions: str, **parameters: Any) -> Operation:
    return Operation(list(actions), {"Bucket": BUCKET, "Key": KEY} | parameters)


def served_operations() -> set[str]:
    """Returns the operations that the gateway implements. Their names are those of boto3's methods."""
    return set(re.findall(r"^    async fn (\w+)\(", SERVICE.read_text(), re.MULTILINE))


SOURCE = f"{BUCKET}/{KEY}"
TAGS = {"TagSet": [{"Key": "k", "Value": "v"}]}
EXPIRY = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 9}}]}
BUCKET_POLICY = f'{{"Statement": {{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::{BUCKET}/x"}}}}'

# A name may end with a variant after a space.
OPERATIONS = {
    "abort_multipart_upload": on_object("AbortMultipartUpload", UploadId=UPLOAD),
    "complete_multipart_upload": on_object("PutObject", UploadId=UPLOAD, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": '"0"'}]}),
    "copy_object": on_object("PutObject", "GetObject", Key="dir/copy", CopySource=SOURCE),
    "copy_object version": on_object("PutObject", "GetObjectVersion", Key="dir/copy", CopySource=f"{SOURCE}?versionId=null"),
    "create_bucket": on_bucket("CreateBucket"),
    "create_bucket settings": Operation(
        ["CreateBucket", "PutBucketAcl", "PutBucketOwnershipControls", "PutBucketObjectLockConfiguration", "PutBucketVersioning", "PutBucketTagging"],
        {
            "Bucket": BUCKET,
            "ACL": "public-read",
            "ObjectOwnership": "ObjectWriter",
            "ObjectLockEnabledForBucket": True,
            "CreateBucketConfiguration": {"Tags": TAGS["TagSet"]},
        },
    ),
    "create_multipart_upload": on_object("PutObject"),
    "delete_bucket": on_bucket("DeleteBucket"),
    "delete_bucket_cors": on_bucket("PutBucketCORS"),
    "delete_bucket_encryption": on_bucket("PutEncryptionConfiguration"),
    "delete_bucket_lifecycle": on_bucket("PutLifecycleConfiguration"),
    "delete_bucket_ownership_controls": on_bucket("PutBucketOwnershipControls"),
    "delete_bucket_policy": on_bucket("DeleteBucketPolicy"),
    "delete_bucket_replication": on_bucket("PutReplicationConfiguration"),
    "delete_bucket_tagging": on_bucket("PutBucketTagging"),
    "delete_bucket_website": on_bucket("DeleteBucketWebsite"),
    "delete_object": on_object("DeleteObject"),
    "delete_object version": on_object("DeleteObjectVersion", "BypassGovernanceRetention", VersionId="null", BypassGovernanceRetention=True),
    "delete_object_tagging": on_object("DeleteObjectTagging"),
    "delete_objects": on_bucket("DeleteObject", Delete={"Objects": [{"Key": KEY}]}),
    "delete_objects version": on_bucket("DeleteObjectVersion", Delete={"Objects": [{"Key": KEY, "VersionId": "null"}]}),
    "delete_public_access_block": on_bucket("PutBucketPublicAccessBlock"),
    "get_bucket_accelerate_configuration": on_bucket("GetAccelerateConfiguration"),
    "get_bucket_acl": on_bucket("GetBucketAcl"),
    "get_bucket_cors": on_bucket("GetBucketCORS"),
    "get_bucket_encryption": on_bucket("GetEncryptionConfiguration"),
    "get_bucket_lifecycle_configuration": on_bucket("GetLifecycleConfiguration"),
    "get_bucket_location": on_bucket("GetBucketLocation"),
    "get_bucket_logging": on_bucket("GetBucketLogging"),
    "get_bucket_notification_configuration": on_bucket("GetBucketNotification"),
    "get_bucket_ownership_controls": on_bucket("GetBucketOwnershipControls"),
    "get_bucket_policy": on_bucket("GetBucketPolicy"),
    "get_bucket_policy_status": on_bucket("GetBucketPolicyStatus"),
    "get_bucket_replication": on_bucket("GetReplicationConfiguration"),
    "get_bucket_request_payment": on_bucket("GetBucketRequestPayment"),
    "get_bucket_tagging": on_bucket("GetBucketTagging"),
    "get_bucket_versioning": on_bucket("GetBucketVersioning"),
    "get_bucket_website": on_bucket("GetBucketWebsite"),
    "get_object": on_object("GetObject"),
    "get_object ignored range": on_object("GetObject", Range="bytes=0-1,3-4"),
    "get_object version": on_object("GetObjectVersion", VersionId="null"),
    "get_object_acl": on_object("GetObjectAcl"),
    "get_object_attributes": on_object("GetObject", "GetObjectAttributes", ObjectAttributes=["ETag"]),
    "get_object_legal_hold": on_object("GetObjectLegalHold"),
    "get_object_lock_configuration": on_bucket("GetBucketObjectLockConfiguration"),
    "get_object_retention": on_object("GetObjectRetention"),
    "get_object_tagging": on_object("GetObjectTagging"),
    "get_public_access_block": on_bucket("GetBucketPublicAccessBlock"),
    "head_bucket": on_bucket("ListBucket"),
    "head_object": on_object("GetObject"),
    "list_buckets": Operation(["ListAllMyBuckets"]),
    "list_multipart_uploads": on_bucket("ListBucketMultipartUploads"),
    "list_object_versions": on_bucket("ListBucketVersions"),
    "list_objects": on_bucket("ListBucket"),
    "list_objects_v2": on_bucket("ListBucket"),
    "list_parts": on_object("ListMultipartUploadParts", UploadId=UPLOAD),
    "put_bucket_acl": on_bucket("PutBucketAcl", ACL="private"),
    "put_bucket_cors": on_bucket("PutBucketCORS", CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}),
    # The parameters conflict, so that the outcome does not depend on a master key.
    "put_bucket_encryption": on_bucket(
        "PutEncryptionConfiguration",
        ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256", "KMSMasterKeyID": "k"}}]},
    ),
    "put_bucket_lifecycle_configuration": on_bucket("PutLifecycleConfiguration", LifecycleConfiguration=EXPIRY),
    "put_bucket_notification_configuration": on_bucket("PutBucketNotification", NotificationConfiguration={}),
    "put_bucket_ownership_controls": on_bucket("PutBucketOwnershipControls", OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]}),
    "put_bucket_policy": on_bucket("PutBucketPolicy", Policy=BUCKET_POLICY),
    "put_bucket_request_payment": on_bucket("PutBucketRequestPayment", RequestPaymentConfiguration={"Payer": "BucketOwner"}),
    "put_bucket_tagging": on_bucket("PutBucketTagging", Tagging=TAGS),
    "put_bucket_versioning": on_bucket("PutBucketVersioning", VersioningConfiguration={"Status": "Enabled"}),
    "put_object": on_object("PutObject", Body=b"new"),
    "put_object settings": on_object(
        "PutObject", "PutObjectTagging", "PutObjectAcl", "PutObjectLegalHold", Body=b"new", Tagging="k=v", ACL="private", ObjectLockLegalHoldStatus="ON"
    ),
    "put_object_acl": on_object("PutObjectAcl", ACL="private"),
    "put_object_legal_hold": on_object("PutObjectLegalHold", LegalHold={"Status": "ON"}),
    "put_object_lock_configuration": on_bucket("PutBucketObjectLockConfiguration", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"}),
    "put_object_retention": on_object("PutObjectRetention", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"}),
    "put_object_tagging": on_object("PutObjectTagging", Tagging=TAGS),
    "put_public_access_block": on_bucket("PutBucketPublicAccessBlock", PublicAccessBlockConfiguration={"BlockPublicAcls": True}),
    "rename_object": on_object("PutObject", "GetObject", "DeleteObject", Key="dir/renamed", RenameSource=KEY),
    "upload_part": on_object("PutObject", UploadId=UPLOAD, PartNumber=1, Body=b"part"),
    "upload_part_copy": on_object("PutObject", "GetObject", UploadId=UPLOAD, PartNumber=1, CopySource=SOURCE),
}
