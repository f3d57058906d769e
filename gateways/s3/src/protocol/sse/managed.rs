//! SSE-S3 and SSE-KMS, which both use the named keys of the cluster.

use minicbor::{Decode, Decoder, Encode};
use s3s::dto::ServerSideEncryption;

use crate::protocol::stored::StoredMetadata;

/// The key of SSE-S3 in a bucket without a key.
pub(crate) const S3_KEY: &str = "s3";

/// The form in which S3 presents the named key of an object or a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct ManagedEncryption {
    /// Whether it is SSE-KMS rather than SSE-S3.
    #[n(0)]
    pub(crate) is_kms: bool,
    /// Whether an S3 Bucket Key was requested. It is only reported, because no request calls the key service.
    #[n(1)]
    pub(crate) has_bucket_key: bool,
    /// The encryption context, as base64 of JSON.
    #[n(2)]
    pub(crate) context: Option<String>,
}

impl StoredMetadata for ManagedEncryption {}

impl ManagedEncryption {
    /// Returns the form of a key for which none is stored.
    pub(crate) fn of_key(name: &str) -> Self {
        Self { is_kms: name != S3_KEY, ..Self::default() }
    }

    /// Returns the value that follows the stored properties of an object, if there is a valid one.
    pub(crate) fn after_properties(stored: &[u8]) -> Option<Self> {
        let body = stored.get(1..)?;
        let mut decoder = Decoder::new(body);
        decoder.skip().ok()?;
        Self::from_bytes(body.get(decoder.position()..).filter(|rest| !rest.is_empty())?).ok()
    }

    pub(crate) fn algorithm(&self) -> ServerSideEncryption {
        let name = if self.is_kms { ServerSideEncryption::AWS_KMS } else { ServerSideEncryption::AES256 };
        ServerSideEncryption::from_static(name)
    }
}

/// Returns the name in a KMS key id: a name, an alias, or the ARN of either. The region and the account are ignored.
pub(crate) fn key_name(id: &str) -> &str {
    let fields: Vec<&str> = id.splitn(6, ':').collect();
    let name = match fields[..] {
        ["arn", _, "kms", _, _, resource] => resource.strip_prefix("key/").or_else(|| resource.strip_prefix("alias/")),
        _ => id.strip_prefix("alias/"),
    };
    match name.unwrap_or(id) {
        "aws/s3" => S3_KEY,
        "" => id,
        name => name,
    }
}

/// Returns the ARN by which responses and policies identify a key.
pub(crate) fn key_arn(name: &str) -> String {
    format!("arn:aws:kms:::key/{name}")
}

/// Returns a key id of a policy in the form of [`key_arn`]. Its wildcards and variables stay.
pub(crate) fn normalize_key_pattern(pattern: &str) -> String {
    match pattern.splitn(6, ':').collect::<Vec<_>>()[..] {
        _ if key_name(pattern) != pattern => key_arn(key_name(pattern)),
        ["arn", _, "kms", _, _, resource] => format!("arn:aws:kms:::{resource}"),
        [name] if !name.contains(['*', '?']) => key_arn(name),
        _ => pattern.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::properties::Properties;

    #[test]
    fn policies_spell_keys_like_requests() {
        for id in ["k", "alias/k", "arn:aws:kms:eu-west-1:123456789012:key/k", "arn:aws-cn:kms:*:*:alias/k"] {
            assert_eq!(normalize_key_pattern(id), key_arn("k"));
        }
        assert_eq!(normalize_key_pattern("arn:aws:kms:eu-west-1:123456789012:*"), "arn:aws:kms:::*");
        for kept in ["*", "*/k", "arn:aws:kms:*", "${aws:username}", "arn:aws:kms:::key/${aws:username}"] {
            assert_eq!(normalize_key_pattern(kept), kept);
        }
    }

    #[test]
    fn encoding_is_stable_and_invisible_to_readers_of_properties() {
        let managed = ManagedEncryption { is_kms: true, has_bucket_key: false, context: Some("e30=".to_owned()) };
        assert_eq!(hex::encode(managed.to_bytes()), "0183f5f4646533303d");
        let properties = Properties { content_type: Some("t".to_owned()), ..Properties::default() };
        let stored = [properties.encode(), managed.to_bytes()].concat();
        assert_eq!(Properties::decode(&stored), properties);
        assert_eq!(ManagedEncryption::after_properties(&stored), Some(managed));
        for other in [&properties.encode()[..], b"", b"\x01rubbish"] {
            assert_eq!(ManagedEncryption::after_properties(other), None);
        }
    }
}
