//! The actions of the policy language, and those that each operation requires.

/// The action of `ListBuckets`, which the policy of a bucket cannot name.
pub(crate) const LIST_ALL_BUCKETS: &str = "ListAllMyBuckets";
/// The actions that a policy may name, including some whose operations the gateway does not implement.
pub(crate) const KNOWN_ACTIONS: &[&str] = &[
    "AbortMultipartUpload",
    "BypassGovernanceRetention",
    "CreateBucket",
    "DeleteBucket",
    "DeleteBucketPolicy",
    "DeleteBucketWebsite",
    "DeleteObject",
    "DeleteObjectTagging",
    "DeleteObjectVersion",
    "DeleteObjectVersionTagging",
    "GetAccelerateConfiguration",
    "GetAnalyticsConfiguration",
    "GetBucketAcl",
    "GetBucketCORS",
    "GetBucketLocation",
    "GetBucketLogging",
    "GetBucketNotification",
    "GetBucketObjectLockConfiguration",
    "GetBucketOwnershipControls",
    "GetBucketPolicy",
    "GetBucketPolicyStatus",
    "GetBucketPublicAccessBlock",
    "GetBucketRequestPayment",
    "GetBucketTagging",
    "GetBucketVersioning",
    "GetBucketWebsite",
    "GetEncryptionConfiguration",
    "GetInventoryConfiguration",
    "GetLifecycleConfiguration",
    "GetMetricsConfiguration",
    "GetObject",
    "GetObjectAcl",
    "GetObjectAttributes",
    "GetObjectLegalHold",
    "GetObjectRetention",
    "GetObjectTagging",
    "GetObjectTorrent",
    "GetObjectVersion",
    "GetObjectVersionAcl",
    "GetObjectVersionAttributes",
    "GetObjectVersionTagging",
    "GetReplicationConfiguration",
    "ListBucket",
    "ListBucketMultipartUploads",
    "ListBucketVersions",
    "ListMultipartUploadParts",
    "PutAccelerateConfiguration",
    "PutAnalyticsConfiguration",
    "PutBucketAcl",
    "PutBucketCORS",
    "PutBucketLogging",
    "PutBucketNotification",
    "PutBucketObjectLockConfiguration",
    "PutBucketOwnershipControls",
    "PutBucketPolicy",
    "PutBucketPublicAccessBlock",
    "PutBucketRequestPayment",
    "PutBucketTagging",
    "PutBucketVersioning",
    "PutBucketWebsite",
    "PutEncryptionConfiguration",
    "PutInventoryConfiguration",
    "PutLifecycleConfiguration",
    "PutMetricsConfiguration",
    "PutObject",
    "PutObjectAcl",
    "PutObjectLegalHold",
    "PutObjectRetention",
    "PutObjectTagging",
    "PutObjectVersionAcl",
    "PutObjectVersionTagging",
    "PutReplicationConfiguration",
    "RestoreObject",
];

/// Returns whether `name`, without wildcards or the `s3:` prefix, is a known action. Case does not matter.
pub(super) fn is_known(name: &str) -> bool {
    KNOWN_ACTIONS.iter().any(|action| action.eq_ignore_ascii_case(name))
}

/// Returns whether a known action applies to objects rather than to their bucket. Case does not matter.
pub(super) fn is_object_action(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let other_object_actions = ["abortmultipartupload", "bypassgovernanceretention", "listmultipartuploadparts"];
    name.contains("object") && !name.contains("bucket") || other_object_actions.contains(&name.as_str())
}

/// The properties of a request that require different or additional actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ActionModifiers {
    /// The request specifies a version.
    pub(crate) version: bool,
    /// The request sets tags.
    pub(crate) tags: bool,
    /// The request sets an ACL.
    pub(crate) acl: bool,
    /// The request sets a retention on the new object.
    pub(crate) retention: bool,
    /// The request sets a legal hold on the new object.
    pub(crate) legal_hold: bool,
    /// The request bypasses a retention in governance mode.
    pub(crate) bypass_governance: bool,
}

/// Returns all actions that an operation requires. By default, this is the action with the operation's name.
pub(crate) fn actions(operation: &str, modifiers: ActionModifiers) -> Vec<String> {
    let mut required_actions: Vec<&str> = match operation {
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => vec!["ListBucket"],
        "ListBuckets" => vec![LIST_ALL_BUCKETS],
        "ListObjectVersions" => vec!["ListBucketVersions"],
        "ListMultipartUploads" => vec!["ListBucketMultipartUploads"],
        "ListParts" => vec!["ListMultipartUploadParts"],
        "GetObject" | "HeadObject" if modifiers.version => vec!["GetObjectVersion"],
        "GetObject" | "HeadObject" | "SelectObjectContent" => vec!["GetObject"],
        "GetObjectAttributes" if modifiers.version => vec!["GetObjectVersion", "GetObjectVersionAttributes"],
        "GetObjectAttributes" => vec!["GetObject", "GetObjectAttributes"],
        "GetObjectAcl" if modifiers.version => vec!["GetObjectVersionAcl"],
        "PutObjectAcl" if modifiers.version => vec!["PutObjectVersionAcl"],
        "GetObjectTagging" if modifiers.version => vec!["GetObjectVersionTagging"],
        "PutObjectTagging" if modifiers.version => vec!["PutObjectVersionTagging"],
        "DeleteObjectTagging" if modifiers.version => vec!["DeleteObjectVersionTagging"],
        "DeleteObject" if modifiers.version => vec!["DeleteObjectVersion"],
        "PutObject"
        | "CopyObject"
        | "CreateMultipartUpload"
        | "UploadPart"
        | "UploadPartCopy"
        | "CompleteMultipartUpload"
        | "RenameObject" => vec!["PutObject"],
        "DeleteBucketCors" | "PutBucketCors" => vec!["PutBucketCORS"],
        "GetBucketCors" => vec!["GetBucketCORS"],
        "DeletePublicAccessBlock" | "PutPublicAccessBlock" => vec!["PutBucketPublicAccessBlock"],
        "GetPublicAccessBlock" => vec!["GetBucketPublicAccessBlock"],
        "DeleteBucketTagging" => vec!["PutBucketTagging"],
        "DeleteBucketOwnershipControls" => vec!["PutBucketOwnershipControls"],
        "DeleteBucketLifecycle" | "PutBucketLifecycleConfiguration" => vec!["PutLifecycleConfiguration"],
        "GetBucketLifecycleConfiguration" => vec!["GetLifecycleConfiguration"],
        "DeleteBucketEncryption" | "PutBucketEncryption" => vec!["PutEncryptionConfiguration"],
        "GetBucketEncryption" => vec!["GetEncryptionConfiguration"],
        "DeleteBucketReplication" | "PutBucketReplication" => vec!["PutReplicationConfiguration"],
        "GetBucketReplication" => vec!["GetReplicationConfiguration"],
        "GetBucketAccelerateConfiguration" => vec!["GetAccelerateConfiguration"],
        "GetObjectLockConfiguration" => vec!["GetBucketObjectLockConfiguration"],
        "PutObjectLockConfiguration" => vec!["PutBucketObjectLockConfiguration"],
        "GetBucketNotificationConfiguration" => vec!["GetBucketNotification"],
        "PutBucketNotificationConfiguration" => vec!["PutBucketNotification"],
        other => vec![other],
    };
    if modifiers.tags && required_actions.contains(&"PutObject") {
        required_actions.push("PutObjectTagging");
    }
    if modifiers.acl && required_actions.contains(&"PutObject") {
        required_actions.push("PutObjectAcl");
    }
    if modifiers.retention && required_actions.contains(&"PutObject") {
        required_actions.push("PutObjectRetention");
    }
    if modifiers.legal_hold && required_actions.contains(&"PutObject") {
        required_actions.push("PutObjectLegalHold");
    }
    if modifiers.bypass_governance && matches!(required_actions[..], ["DeleteObjectVersion" | "PutObjectRetention"]) {
        required_actions.push("BypassGovernanceRetention");
    }
    required_actions.into_iter().map(|name| format!("s3:{name}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_require_same_actions_as_s3() {
        let none = ActionModifiers::default();
        for (operation, modifiers, expected) in [
            ("ListObjectsV2", none, &["s3:ListBucket"][..]),
            ("HeadObject", none, &["s3:GetObject"]),
            ("GetObject", ActionModifiers { version: true, ..none }, &["s3:GetObjectVersion"]),
            ("PutObject", ActionModifiers { tags: true, ..none }, &["s3:PutObject", "s3:PutObjectTagging"]),
            ("CompleteMultipartUpload", none, &["s3:PutObject"]),
            ("DeleteBucketCors", none, &["s3:PutBucketCORS"]),
            ("GetBucketLocation", none, &["s3:GetBucketLocation"]),
        ] {
            assert_eq!(actions(operation, modifiers), expected, "{operation}");
        }
        assert!(is_known("getobject") && !is_known("GetObjct"));
    }
}
