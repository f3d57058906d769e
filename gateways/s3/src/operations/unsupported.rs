//! What may be asked for where an object is stored, and is not there (invariant 5); and what is kept of the rest.

use s3s::S3Result;

use crate::protocol::failure::not_implemented;

/// What the request asks for besides storing an object.
pub(crate) struct UnsupportedOptions {
    pub(crate) encrypted: bool,
    pub(crate) redirected: bool,
}

impl UnsupportedOptions {
    pub(crate) fn refuse(&self) -> S3Result<()> {
        for (asked, what) in [(self.encrypted, "server-side encryption"), (self.redirected, "website redirection")] {
            if asked {
                return Err(not_implemented(what));
            }
        }
        Ok(())
    }
}

/// The inputs have these fields, and no type in common.
macro_rules! unsupported {
    ($input:expr) => {
        $crate::operations::unsupported::UnsupportedOptions {
            encrypted: $input.server_side_encryption.is_some()
                || $input.sse_customer_algorithm.is_some()
                || $input.sse_customer_key.is_some()
                || $input.ssekms_key_id.is_some(),
            redirected: $input.website_redirect_location.is_some(),
        }
    };
}
pub(crate) use unsupported;

/// The access control list that a request on an object brings.
macro_rules! acl_of {
    ($input:expr) => {
        $crate::auth::acl::Wanted {
            canned: $input.acl.as_ref().map(|acl| acl.as_str()),
            granted: $input.grant_full_control.is_some()
                || $input.grant_read.is_some()
                || $input.grant_read_acp.is_some()
                || $input.grant_write_acp.is_some(),
        }
    };
}
pub(crate) use acl_of;

/// What a request says of the object, to be kept with it.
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

/// The access control list that a request names by headers, where it is about nothing else.
macro_rules! granted {
    ($input:expr) => {
        $crate::auth::acl::Wanted {
            canned: $input.acl.as_ref().map(|acl| acl.as_str()),
            granted: $input.grant_full_control.is_some()
                || $input.grant_read.is_some()
                || $input.grant_read_acp.is_some()
                || $input.grant_write.is_some()
                || $input.grant_write_acp.is_some(),
        }
    };
}
pub(crate) use granted;
