//! The key of an SSE-C request, and the values that are derived from it.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use encryption::{DataKey, KeyPurpose, KeySecret, Salt};
use md5::{Digest as _, Md5};
use minicbor::{Decode, Encode};
use s3s::{S3Error, S3ErrorCode, S3Result};
use subtle::ConstantTimeEq as _;

use crate::protocol::failure::{self, invalid};
use crate::protocol::properties::{Algorithm, Checksum};

/// The only algorithm of SSE-C.
pub(crate) const CUSTOMER_ALGORITHM: &str = "AES256";

/// A key that a request supplies. It is never stored or logged.
#[derive(Clone)]
pub(crate) struct CustomerKey(KeySecret);

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey(..)")
    }
}

/// The stored value by which a customer key is recognized.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct KeyVerifier {
    #[n(0)]
    salt: Salt,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    value: [u8; 32],
}

/// A checksum whose text is encrypted, because it would reveal guessable content.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct EncryptedChecksum {
    #[n(0)]
    algorithm: Algorithm,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    value: Vec<u8>,
}

/// Parses the customer key of an input, if it has one. The input types have the same fields but no common trait.
macro_rules! customer_key_of {
    ($input:expr) => {
        $crate::protocol::sse::customer_key::CustomerKey::parse(
            $input.sse_customer_algorithm.as_deref(),
            $input.sse_customer_key.as_deref(),
            $input.sse_customer_key_md5.as_deref(),
        )
    };
}
pub(crate) use customer_key_of;

impl CustomerKey {
    pub(crate) fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(KeySecret::from_bytes(bytes))
    }

    /// Validates the three headers of a customer key. Returns `None` if all are absent.
    pub(crate) fn parse(algorithm: Option<&str>, key: Option<&str>, md5: Option<&str>) -> S3Result<Option<Self>> {
        let missing = |what: &str| {
            Err(invalid(format!(
                "Requests specifying Server Side Encryption with Customer provided keys must provide {what}."
            )))
        };
        let (algorithm, key, md5) = match (algorithm, key, md5) {
            (None, None, None) => return Ok(None),
            (None, _, _) => return missing("a valid encryption algorithm"),
            (_, None, _) => return missing("an appropriate secret key"),
            (_, _, None) => return missing("the client calculated MD5 of the secret key"),
            (Some(algorithm), Some(key), Some(md5)) => (algorithm, key, md5),
        };
        if algorithm != CUSTOMER_ALGORITHM {
            let message = "The encryption request that you specified is not valid. The valid value is AES256.";
            return Err(S3Error::with_message(S3ErrorCode::InvalidEncryptionAlgorithmError, message));
        }
        let key = BASE64_STANDARD.decode(key).ok().and_then(|bytes| bytes.try_into().ok()).map(Self::from_bytes);
        let key = key.ok_or_else(|| invalid("The secret key must be 256 bits in base64."))?;
        if key.md5() != md5 {
            return Err(invalid("The calculated MD5 hash of the key did not match the hash that was provided."));
        }
        Ok(Some(key))
    }

    /// Returns the MD5 of the key in base64, which responses repeat.
    pub(crate) fn md5(&self) -> String {
        BASE64_STANDARD.encode(Md5::digest(self.0.as_bytes()))
    }

    pub(crate) fn verifier(&self, salt: Salt) -> KeyVerifier {
        KeyVerifier { salt, value: *self.0.derive(KeyPurpose::CustomerVerifier, salt).as_bytes() }
    }

    pub(super) fn content_key(&self, salt: Salt) -> DataKey {
        self.0.derive(KeyPurpose::CustomerContent, salt)
    }

    /// Encrypts a checksum. Each salt must be used for only one.
    pub(super) fn encrypt_checksum(&self, salt: Salt, checksum: &Checksum) -> EncryptedChecksum {
        let mut value = checksum.value.clone().into_bytes();
        self.0.derive(KeyPurpose::CustomerChecksum, salt).into_encryptor().encrypt(&mut value);
        EncryptedChecksum { algorithm: checksum.algorithm, value }
    }

    /// Decrypts a checksum. Returns `None` if the result is not text.
    pub(super) fn decrypt_checksum(&self, salt: Salt, checksum: &EncryptedChecksum) -> Option<Checksum> {
        let mut value = checksum.value.clone();
        self.0.derive(KeyPurpose::CustomerChecksum, salt).decrypt(0, &mut value);
        Some(Checksum { algorithm: checksum.algorithm, value: String::from_utf8(value).ok()? })
    }
}

/// Fails with `InvalidRequest` unless a request has exactly the customer key of an object or upload, or both have none.
pub(crate) fn verify(key: Option<&CustomerKey>, stored: Option<&KeyVerifier>) -> S3Result<()> {
    let message = match (key, stored) {
        (None, None) => return Ok(()),
        (Some(key), Some(stored)) if bool::from(key.verifier(stored.salt).value.ct_eq(&stored.value)) => return Ok(()),
        (None, Some(_)) => return Err(failure::customer_key_required()),
        (Some(_), Some(_)) => "The provided encryption parameters did not match the ones used originally.",
        (Some(_), None) => "The encryption parameters are not applicable to this object.",
    };
    Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message))
}

pub(crate) fn random_salt() -> S3Result<Salt> {
    crate::protocol::etag::random_bytes().map(Salt::from_bytes)
}
