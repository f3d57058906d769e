//! Parsing and formatting of version ids.

use client::objects::ObjectVersion;
use s3s::S3Result;
use types::VersionId;

use crate::protocol::failure::invalid;

/// Parses a version id. Only the canonical form is accepted, so that conditions on `s3:versionid` cannot be bypassed.
pub(crate) fn parse(text: Option<&str>) -> S3Result<Option<VersionId>> {
    match text {
        None | Some("") => Ok(None),
        Some(text) => VersionId::from_label(text).map(Some).ok_or_else(|| invalid("Invalid version id specified")),
    }
}

pub(crate) fn format(id: VersionId) -> String {
    id.label()
}

/// Returns the value of `x-amz-version-id`, which a bucket that never had versioning omits.
pub(crate) fn header(version: Option<ObjectVersion>) -> Option<String> {
    version.map(|version| format(version.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_version_ids_are_accepted() {
        for id in [VersionId::NULL, VersionId::new(17)] {
            assert_eq!(parse(Some(&format(id))).ok(), Some(Some(id)));
        }
        assert_eq!(parse(Some("")).ok(), Some(None));
        for malformed in ["17", "ver_017", "ver_+17", "ver_0", "NULL"] {
            assert_eq!(*parse(Some(malformed)).expect_err(malformed).code(), s3s::S3ErrorCode::InvalidArgument);
        }
    }
}
