//! Extracts the options common to all requests that store an object, and rejects the unsupported ones (invariant 5).

use s3s::S3Result;

use crate::protocol::failure::not_implemented;

pub(super) fn refuse_redirect(location: Option<&str>) -> S3Result<()> {
    location.map_or(Ok(()), |_| Err(not_implemented("website redirection")))
}

/// Extracts the ACL headers of a request that stores an object.
macro_rules! acl_of {
    ($input:expr) => {
        $crate::auth::acl::RequestedAcl {
            canned: $input.acl.as_ref().map(|acl| acl.as_str()),
            has_grants: $input.grant_full_control.is_some()
                || $input.grant_read.is_some()
                || $input.grant_read_acp.is_some()
                || $input.grant_write_acp.is_some(),
        }
    };
}
pub(crate) use acl_of;

/// Extracts the properties that are stored with the object.
macro_rules! properties_of {
    ($input:expr) => {
        $crate::protocol::properties::Properties {
            content_type: $input.content_type.clone(),
            cache_control: $input.cache_control.clone(),
            content_disposition: $input.content_disposition.clone(),
            content_encoding: $input
                .content_encoding
                .as_deref()
                .and_then($crate::protocol::properties::without_framing),
            content_language: $input.content_language.clone(),
            expires: $input.expires.clone(),
            metadata: $crate::protocol::properties::metadata($input.metadata.as_ref()),
            checksum: None,
        }
    };
}
pub(crate) use properties_of;

/// Extracts the ACL headers of a request that creates a bucket or sets an ACL. These include `x-amz-grant-write`.
macro_rules! acl_headers {
    ($input:expr) => {
        $crate::auth::acl::RequestedAcl {
            canned: $input.acl.as_ref().map(|acl| acl.as_str()),
            has_grants: $input.grant_full_control.is_some()
                || $input.grant_read.is_some()
                || $input.grant_read_acp.is_some()
                || $input.grant_write.is_some()
                || $input.grant_write_acp.is_some(),
        }
    };
}
pub(crate) use acl_headers;
