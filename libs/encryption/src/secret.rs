//! The secrets from which data keys are derived.

use std::collections::BTreeMap;
use std::fmt;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::cipher::{Cipher, KeyId, Salt};
use crate::stream::DataKey;

/// The length of secrets and data keys, in bytes.
pub const KEY_LENGTH: usize = 32;

/// The use of a data key. Keys for different purposes are independent, even with the same salt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyPurpose {
    /// The content of a block. Clients receive these keys.
    Block,
    /// Inline content and object properties. These keys never leave a namenode.
    Inline,
    /// The body of an object or a part under a customer key.
    CustomerContent,
    /// The checksums of an object or a part under a customer key.
    CustomerChecksum,
    /// The stored value by which a customer key is recognized. It encrypts nothing.
    CustomerVerifier,
}

impl KeyPurpose {
    const fn label(self) -> &'static str {
        match self {
            Self::Block => "ashlar block key 1",
            Self::Inline => "ashlar inline key 1",
            Self::CustomerContent => "ashlar customer content 1",
            Self::CustomerChecksum => "ashlar customer checksum 1",
            Self::CustomerVerifier => "ashlar customer verifier 1",
        }
    }
}

/// One version of a named key, or a customer key.
#[derive(Clone)]
pub struct KeySecret(Zeroizing<[u8; KEY_LENGTH]>);

impl KeySecret {
    pub fn from_bytes(bytes: [u8; KEY_LENGTH]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    pub fn as_bytes(&self) -> &[u8; KEY_LENGTH] {
        &self.0
    }

    /// Returns the HMAC-SHA-256 of the purpose's label and the salt.
    pub fn derive(&self, purpose: KeyPurpose, salt: Salt) -> DataKey {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.as_bytes()).expect("HMAC accepts keys of any length");
        mac.update(purpose.label().as_bytes());
        mac.update(salt.as_bytes());
        DataKey::from_bytes(mac.finalize().into_bytes().into())
    }
}

impl fmt::Debug for KeySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySecret(..)")
    }
}

/// The unwrapped versions of named keys. Lookups use only memory.
pub trait SecretSource: fmt::Debug + Send + Sync {
    /// Returns a version of a key, or `None` if it is not available.
    fn secret(&self, key: KeyId, version: u32) -> Option<KeySecret>;

    /// Returns whether the first attempt to unwrap a version of a key is still in progress.
    fn is_unwrapping(&self, _key: KeyId) -> bool {
        false
    }

    /// Returns the data key of a cipher, or `None` if its secret is not available.
    fn data_key(&self, purpose: KeyPurpose, cipher: &Cipher) -> Option<DataKey> {
        Some(self.secret(cipher.key, cipher.version)?.derive(purpose, cipher.salt))
    }
}

impl SecretSource for BTreeMap<(KeyId, u32), KeySecret> {
    fn secret(&self, key: KeyId, version: u32) -> Option<KeySecret> {
        self.get(&(key, version)).cloned()
    }
}
