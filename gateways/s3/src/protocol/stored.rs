//! The encoding of metadata that is opaque to the namenodes: a version byte followed by CBOR with numbered fields.

use minicbor::{Decode, Encode};
use s3s::{S3Error, S3ErrorCode, S3Result};

const VERSION: u8 = 1;
/// The version of uploads and parts with a customer key. Older gateways ignore unknown fields, but refuse this.
const CUSTOMER_KEY_VERSION: u8 = 2;

/// The versioned encoding of the metadata of uploads, parts and objects.
pub(crate) trait StoredMetadata: Encode<()> + for<'b> Decode<'b, ()> + Default {
    fn has_customer_key(&self) -> bool {
        false
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![if self.has_customer_key() { CUSTOMER_KEY_VERSION } else { VERSION }];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        bytes
    }

    /// Decodes stored metadata. Empty input yields the default, and corrupt input an `InternalError`.
    fn from_bytes(bytes: &[u8]) -> S3Result<Self> {
        let corrupt = |reason: String| {
            tracing::error!(reason, "cannot parse stored S3 metadata");
            S3Error::new(S3ErrorCode::InternalError)
        };
        match bytes.split_first() {
            None => Ok(Self::default()),
            Some((&(VERSION | CUSTOMER_KEY_VERSION), body)) => {
                minicbor::decode(body).map_err(|error| corrupt(error.to_string()))
            }
            Some((version, _)) => Err(corrupt(format!("unsupported version {version}"))),
        }
    }
}
