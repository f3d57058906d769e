//! The actions of MinIO that decide each action of a gateway.

use s3_gateway::documents;

/// The actions that MinIO decides by others. It decides all that are not listed by their own names.
const DECIDED_BY: [(&str, &[&str]); 25] = [
    ("DeleteObjectVersion", &["DeleteObject"]),
    ("DeleteObjectVersionTagging", &["DeleteObjectTagging"]),
    ("DeleteBucketWebsite", &["DeleteBucketPolicy"]),
    ("GetAccelerateConfiguration", &["GetBucketPolicy"]),
    ("GetBucketAcl", &["GetBucketPolicy"]),
    ("GetBucketLogging", &["GetBucketPolicy"]),
    ("GetBucketOwnershipControls", &["GetBucketPolicy"]),
    ("GetBucketPublicAccessBlock", &["GetBucketPolicy"]),
    ("GetBucketRequestPayment", &["GetBucketPolicy"]),
    ("GetBucketWebsite", &["GetBucketPolicy"]),
    ("GetObject", &["GetObject", "GetObjectVersion"]),
    ("GetObjectAcl", &["GetBucketPolicy"]),
    ("GetObjectVersion", &["GetObject", "GetObjectVersion"]),
    ("GetObjectVersionAcl", &["GetBucketPolicy"]),
    ("GetObjectVersionTagging", &["GetObjectTagging"]),
    ("ListBucketVersions", &["ListBucketVersions", "ListBucket"]),
    ("PutAccelerateConfiguration", &["PutBucketPolicy"]),
    ("PutBucketAcl", &["PutBucketPolicy"]),
    ("PutBucketOwnershipControls", &["PutBucketPolicy"]),
    ("PutBucketPublicAccessBlock", &["PutBucketPolicy"]),
    ("PutBucketRequestPayment", &["PutBucketPolicy"]),
    ("PutBucketWebsite", &["PutBucketPolicy"]),
    ("PutObjectAcl", &["PutBucketPolicy"]),
    ("PutObjectVersionAcl", &["PutBucketPolicy"]),
    ("PutObjectVersionTagging", &["PutObjectTagging"]),
];

/// Returns the actions of a gateway that a statement covers in MinIO. `names` tests whether it covers one of MinIO's.
///
/// A denial also covers every action that it names itself.
pub(super) fn equivalents(names: impl Fn(&str) -> bool, is_denial: bool) -> Vec<String> {
    let is_covered = |action: &&str| match DECIDED_BY.iter().find(|(other, _)| other == action) {
        Some((_, deciding)) => deciding.iter().any(|deciding| names(deciding)) || (is_denial && names(action)),
        None => names(action),
    };
    documents::actions().filter(is_covered).map(|action| format!("s3:{action}")).collect()
}

/// Returns the actions that a denial covers here, although MinIO may still allow their requests.
pub(super) fn denied_only_here(names: impl Fn(&str) -> bool) -> Vec<String> {
    let is_stricter = |(action, deciding): &&(&str, &[&str])| match *action {
        // MinIO enforces this denial.
        "DeleteObjectVersion" => false,
        // MinIO asks for each of the two separately, and is content with one.
        "ListBucketVersions" => names(action) != names("ListBucket"),
        _ => names(action) && !deciding.iter().any(|deciding| names(deciding)),
    };
    DECIDED_BY.iter().filter(is_stricter).map(|(action, _)| format!("s3:{action}")).collect()
}
