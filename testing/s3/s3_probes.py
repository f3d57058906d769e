"""One valid request for each operation of the gateway, to find out what a key may do."""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from botocore.exceptions import ClientError
from s3_cluster import S3Client

CONTENT = b"content"


@dataclass(frozen=True)
class Operation:
    """A method of boto3, and the actions that a policy must allow for it."""

    method: str
    actions: str
    parameters: dict[str, Any] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return self.method + (" of a version" if "VersionId" in self.parameters else "")

    def status(self, s3: S3Client) -> int:
        """Sends the request. A refusal of the only key of a DeleteObjects counts as 403."""
        try:
            response = getattr(s3, self.method)(**self.parameters)
        except ClientError as error:
            return int(error.response["ResponseMetadata"]["HTTPStatusCode"])
        if "Body" in response:
            response["Body"].read()
        return 403 if response.get("Errors") else 200


def object_operations(admin: S3Client, bucket: str, prefix: str = "") -> list[Operation]:
    """Stores objects and uploads below a prefix with `admin`, and returns requests for them. Each request can be sent once."""
    def stored(name: str) -> dict[str, str]:
        version = admin.put_object(Bucket=bucket, Key=prefix + name, Body=CONTENT).get("VersionId", "null")
        return {"Bucket": bucket, "Key": prefix + name, "VersionId": version}

    def current(name: str) -> dict[str, str]:
        return {"Bucket": bucket, "Key": stored(name)["Key"]}

    version, new = stored("read"), {"Bucket": bucket, "Key": prefix + "new"}
    read, source = {"Bucket": bucket, "Key": version["Key"]}, {"CopySource": f"{bucket}/{version['Key']}"}
    upload, complete = (new | {"UploadId": admin.create_multipart_upload(**new)["UploadId"]} for _ in range(2))
    parts = [{"PartNumber": 1, "ETag": admin.upload_part(**complete, PartNumber=1, Body=CONTENT)["ETag"]}]
    tags = {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}}
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime.now(UTC) + timedelta(days=400)}
    listing = {"Bucket": bucket, "Prefix": prefix}
    return [
        Operation("list_objects", "ListBucket", listing),
        Operation("list_objects_v2", "ListBucket", listing),
        Operation("list_object_versions", "ListBucketVersions", listing),
        Operation("list_multipart_uploads", "ListBucketMultipartUploads", listing),
        Operation("get_object", "GetObject", read),
        Operation("get_object", "GetObjectVersion", version),
        Operation("head_object", "GetObject", read),
        Operation("get_object_attributes", "GetObject GetObjectAttributes", read | {"ObjectAttributes": ["ETag"]}),
        Operation("get_object_acl", "GetObjectAcl", read),
        Operation("put_object_acl", "PutObjectAcl", read | {"ACL": "private"}),
        Operation("put_object_tagging", "PutObjectTagging", read | tags),
        Operation("put_object_tagging", "PutObjectVersionTagging", version | tags),
        Operation("get_object_tagging", "GetObjectTagging", read),
        Operation("get_object_tagging", "GetObjectVersionTagging", version),
        Operation("delete_object_tagging", "DeleteObjectTagging", read),
        Operation("delete_object_tagging", "DeleteObjectVersionTagging", version),
        Operation("put_object_retention", "PutObjectRetention", read | {"Retention": retention}),
        Operation("get_object_retention", "GetObjectRetention", read),
        Operation("put_object_legal_hold", "PutObjectLegalHold", read | {"LegalHold": {"Status": "OFF"}}),
        Operation("get_object_legal_hold", "GetObjectLegalHold", read),
        Operation("put_object", "PutObject", new | {"Body": CONTENT}),
        Operation("copy_object", "PutObject GetObject", new | source),
        Operation("rename_object", "PutObject GetObject DeleteObject", new | {"RenameSource": f"{bucket}/{current('renamed')['Key']}"}),
        Operation("create_multipart_upload", "PutObject", new),
        Operation("upload_part", "PutObject", upload | {"PartNumber": 1, "Body": CONTENT}),
        Operation("upload_part_copy", "PutObject GetObject", upload | source | {"PartNumber": 2}),
        Operation("list_parts", "ListMultipartUploadParts", upload),
        Operation("abort_multipart_upload", "AbortMultipartUpload", upload),
        Operation("complete_multipart_upload", "PutObject", complete | {"MultipartUpload": {"Parts": parts}}),
        Operation("delete_object", "DeleteObject", current("deleted")),
        Operation("delete_object", "DeleteObjectVersion", stored("deleted-version")),
        Operation("delete_objects", "DeleteObject", {"Bucket": bucket, "Delete": {"Objects": [{"Key": current("deleted-many")["Key"]}]}}),
    ]


def bucket_operations(bucket: str) -> list[Operation]:
    """Returns requests for the settings of a bucket, which must not be empty. They remove its policy, and change nobody's rights otherwise."""
    statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/nothing"}
    rule = {"ID": "rule", "Status": "Enabled", "Filter": {"Prefix": "nothing"}, "Expiration": {"Days": 9}}
    encryption = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    rows: list[tuple[str, str, dict[str, Any]]] = [
        ("head_bucket", "ListBucket", {}),
        ("get_bucket_location", "GetBucketLocation", {}),
        ("put_bucket_policy", "PutBucketPolicy", {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]})}),
        ("get_bucket_policy", "GetBucketPolicy", {}),
        ("get_bucket_policy_status", "GetBucketPolicyStatus", {}),
        ("delete_bucket_policy", "DeleteBucketPolicy", {}),
        ("put_public_access_block", "PutBucketPublicAccessBlock", {"PublicAccessBlockConfiguration": {"BlockPublicAcls": False}}),
        ("get_public_access_block", "GetBucketPublicAccessBlock", {}),
        ("delete_public_access_block", "PutBucketPublicAccessBlock", {}),
        ("put_bucket_cors", "PutBucketCORS", {"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}}),
        ("get_bucket_cors", "GetBucketCORS", {}),
        ("delete_bucket_cors", "PutBucketCORS", {}),
        ("put_bucket_tagging", "PutBucketTagging", {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}}),
        ("get_bucket_tagging", "GetBucketTagging", {}),
        ("delete_bucket_tagging", "PutBucketTagging", {}),
        ("put_bucket_acl", "PutBucketAcl", {"ACL": "private"}),
        ("get_bucket_acl", "GetBucketAcl", {}),
        ("put_bucket_ownership_controls", "PutBucketOwnershipControls", {"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}}),
        ("get_bucket_ownership_controls", "GetBucketOwnershipControls", {}),
        ("delete_bucket_ownership_controls", "PutBucketOwnershipControls", {}),
        ("put_bucket_lifecycle_configuration", "PutLifecycleConfiguration", {"LifecycleConfiguration": {"Rules": [rule]}}),
        ("get_bucket_lifecycle_configuration", "GetLifecycleConfiguration", {}),
        ("delete_bucket_lifecycle", "PutLifecycleConfiguration", {}),
        ("put_bucket_encryption", "PutEncryptionConfiguration", {"ServerSideEncryptionConfiguration": encryption}),
        ("get_bucket_encryption", "GetEncryptionConfiguration", {}),
        ("delete_bucket_encryption", "PutEncryptionConfiguration", {}),
        ("get_bucket_website", "GetBucketWebsite", {}),
        ("delete_bucket_website", "DeleteBucketWebsite", {}),
        ("get_bucket_replication", "GetReplicationConfiguration", {}),
        ("delete_bucket_replication", "PutReplicationConfiguration", {}),
        ("put_bucket_request_payment", "PutBucketRequestPayment", {"RequestPaymentConfiguration": {"Payer": "BucketOwner"}}),
        ("get_bucket_request_payment", "GetBucketRequestPayment", {}),
        ("get_bucket_logging", "GetBucketLogging", {}),
        ("get_bucket_accelerate_configuration", "GetAccelerateConfiguration", {}),
        ("put_bucket_notification_configuration", "PutBucketNotification", {"NotificationConfiguration": {}}),
        ("get_bucket_notification_configuration", "GetBucketNotification", {}),
        ("put_bucket_versioning", "PutBucketVersioning", {"VersioningConfiguration": {"Status": "Enabled"}}),
        ("get_bucket_versioning", "GetBucketVersioning", {}),
        ("put_object_lock_configuration", "PutBucketObjectLockConfiguration", {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"}}),
        ("get_object_lock_configuration", "GetBucketObjectLockConfiguration", {}),
        ("create_bucket", "CreateBucket", {}),
        ("delete_bucket", "DeleteBucket", {}),
    ]
    return [Operation(method, actions, {"Bucket": bucket, **more}) for method, actions, more in rows] + [Operation("list_buckets", "ListAllMyBuckets")]


def policy(*statements: tuple[str, str, str], **more: Any) -> str:
    """Returns a document. Each statement is an effect, actions, and resources; `more` is added to each."""
    return json.dumps({"Version": "2012-10-17", "Statement": [
        {"Effect": effect, "Action": [f"s3:{action}" for action in actions.split()],
         "Resource": [f"arn:aws:s3:::{resource}" for resource in resources.split()], **more}
        for effect, actions, resources in statements
    ]})
