//! The encryption headers of a request that creates an object or an upload.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use s3s::S3Result;
use s3s::dto::ServerSideEncryption;

use super::customer_key::CustomerKey;
use super::managed::{ManagedEncryption, key_arn, key_name};
use crate::protocol::failure::{self, invalid, not_implemented};

/// The header that selects SSE-S3 or SSE-KMS. It is also the prefix of the other headers for a new object.
pub(crate) const SSE_HEADER: &str = "x-amz-server-side-encryption";
pub(crate) const KEY_ID_HEADER: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub(crate) const CUSTOMER_ALGORITHM_HEADER: &str = "x-amz-server-side-encryption-customer-algorithm";
/// The maximum length of a key id, as in KMS.
const MAX_KEY_ID: usize = 2048;
/// The maximum length of an encryption context in base64.
const MAX_CONTEXT: usize = 4096;

/// Returns whether a header or parameter contains a customer key or its MD5, also of the source of a copy.
pub(crate) fn is_secret(name: &str) -> bool {
    [
        "x-amz-server-side-encryption-customer-key",
        "x-amz-server-side-encryption-customer-key-md5",
        "x-amz-copy-source-server-side-encryption-customer-key",
        "x-amz-copy-source-server-side-encryption-customer-key-md5",
    ]
    .iter()
    .any(|secret| name.eq_ignore_ascii_case(secret))
}

/// The validated encryption headers. The default value selects the encryption of the bucket.
#[derive(Debug, Default)]
pub(crate) struct RequestedEncryption {
    pub(crate) managed: Option<ManagedEncryption>,
    /// The name of the key for SSE-KMS.
    pub(crate) key: Option<String>,
    pub(crate) has_bucket_key: Option<bool>,
    pub(crate) customer_key: Option<CustomerKey>,
}

/// Parses the [`RequestedEncryption`] of an input. The input types have the same fields but no common trait.
macro_rules! encryption_of {
    ($input:expr) => {
        $crate::protocol::sse::request::RequestedEncryption::parse(
            $input.server_side_encryption.as_ref().map(|algorithm| algorithm.as_str()),
            $input.ssekms_key_id.as_deref(),
            $input.ssekms_encryption_context.as_deref(),
            $input.bucket_key_enabled,
            $crate::protocol::sse::customer_key::customer_key_of!($input)?,
        )
    };
}
pub(crate) use encryption_of;

impl RequestedEncryption {
    pub(crate) fn parse(
        algorithm: Option<&str>,
        key_id: Option<&str>,
        context: Option<&str>,
        has_bucket_key: Option<bool>,
        customer_key: Option<CustomerKey>,
    ) -> S3Result<Self> {
        if customer_key.is_some() && algorithm.is_some() {
            return Err(invalid(
                "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
            ));
        }
        let is_kms = match algorithm {
            None | Some(ServerSideEncryption::AES256) => false,
            Some(ServerSideEncryption::AWS_KMS) => true,
            Some(ServerSideEncryption::AWS_KMS_DSSE) => return Err(not_implemented("dual-layer encryption")),
            Some(_) => return Err(invalid("The encryption method specified is not supported")),
        };
        let key_id = key_id.filter(|id| !id.is_empty());
        if !is_kms && (key_id.is_some() || context.is_some()) {
            return Err(invalid("A KMS key id or an encryption context requires the encryption method aws:kms"));
        }
        if key_id.is_some_and(|id| id.len() > MAX_KEY_ID) {
            return Err(failure::unknown_key("the key id is too long"));
        }
        let context = context.map(parse_context).transpose()?;
        let managed =
            algorithm.map(|_| ManagedEncryption { is_kms, has_bucket_key: has_bucket_key == Some(true), context });
        Ok(Self { managed, key: key_id.map(|id| key_name(id).to_owned()), has_bucket_key, customer_key })
    }

    pub(crate) const fn is_explicit(&self) -> bool {
        self.managed.is_some() || self.customer_key.is_some()
    }

    /// Returns the headers of SSE-S3 and SSE-KMS as policy conditions see them.
    pub(crate) fn condition_headers(&self) -> Vec<(String, String)> {
        let algorithm = self.managed.as_ref().map(|managed| managed.algorithm().as_str().to_owned());
        let headers = [(SSE_HEADER, algorithm), (KEY_ID_HEADER, self.key.as_deref().map(key_arn))];
        headers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}

fn parse_context(text: &str) -> S3Result<String> {
    let is_map = |json: Vec<u8>| serde_json::from_slice::<BTreeMap<String, String>>(&json).is_ok();
    if text.len() <= MAX_CONTEXT && BASE64_STANDARD.decode(text).is_ok_and(is_map) {
        return Ok(text.to_owned());
    }
    Err(invalid(format!(
        "The encryption context must be a JSON object of strings, in at most {MAX_CONTEXT} bytes of base64"
    )))
}
