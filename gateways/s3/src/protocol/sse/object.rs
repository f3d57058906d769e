//! The encryption of one object or upload, and the response headers that report it.

use super::customer_key::CustomerKey;
use super::managed::{ManagedEncryption, key_arn};
use crate::protocol::properties::Properties;
use crate::protocol::stored::StoredMetadata as _;

/// The encryption of an object or an upload. The default value is plaintext.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObjectEncryption {
    /// The named key. It is `None` under SSE-C, even if the cluster encrypts the ciphertext again.
    pub(crate) key: Option<String>,
    /// The form of the named key, if there is one.
    pub(crate) managed: Option<ManagedEncryption>,
    pub(crate) customer_key: Option<CustomerKey>,
}

impl ObjectEncryption {
    fn kms(&self) -> Option<&ManagedEncryption> {
        self.managed.as_ref().filter(|managed| managed.is_kms)
    }

    /// Returns whether the etag must not depend on the content.
    pub(crate) fn hides_md5(&self) -> bool {
        self.customer_key.is_some() || self.kms().is_some()
    }

    /// Returns whether a copy can keep both the stored bytes and the kind of etag of its source.
    pub(crate) fn is_compatible_with(&self, source: &Self) -> bool {
        let has_customer_key = self.customer_key.is_some() || source.customer_key.is_some();
        !has_customer_key && self.key == source.key && self.hides_md5() == source.hides_md5()
    }

    /// Returns the stored form of the properties of a new object. Under SSE-C it omits the checksum.
    pub(crate) fn encode_properties(&self, mut properties: Properties) -> Vec<u8> {
        properties.checksum = properties.checksum.filter(|_| self.customer_key.is_none());
        let mut bytes = properties.encode();
        bytes.extend(self.managed.iter().flat_map(ManagedEncryption::to_bytes));
        bytes
    }

    pub(crate) fn key_id(&self) -> Option<String> {
        self.kms().and(self.key.as_deref()).map(key_arn)
    }

    pub(crate) fn has_bucket_key(&self) -> bool {
        self.kms().is_some_and(|kms| kms.has_bucket_key)
    }

    pub(crate) fn context(&self) -> Option<String> {
        self.kms()?.context.clone()
    }
}

/// Sets the fields of an output for SSE-S3 and SSE-KMS. The output types have the same fields but no common trait.
macro_rules! set_managed_encryption {
    ($output:expr, $encryption:expr) => {{
        $output.server_side_encryption = $encryption.managed.as_ref().map(|managed| managed.algorithm());
        $output.ssekms_key_id = $encryption.key_id();
        $output.bucket_key_enabled = $encryption.has_bucket_key().then_some(true);
    }};
}
pub(crate) use set_managed_encryption;

/// Sets the fields of an output for all kinds of encryption.
macro_rules! set_encryption {
    ($output:expr, $encryption:expr) => {{
        $crate::protocol::sse::object::set_managed_encryption!($output, $encryption);
        if let Some(key) = &$encryption.customer_key {
            $output.sse_customer_algorithm = Some($crate::protocol::sse::customer_key::CUSTOMER_ALGORITHM.to_owned());
            $output.sse_customer_key_md5 = Some(key.md5());
        }
    }};
}
pub(crate) use set_encryption;
