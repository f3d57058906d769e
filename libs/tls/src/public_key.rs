//! Public keys, which identify nodes and users.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE32_NOPAD;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer};
use serde::{Deserialize, Serialize};

/// The DER bytes before the 32-byte Ed25519 key in a `SubjectPublicKeyInfo` (RFC 8410).
const SPKI_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// An Ed25519 public key. As text it is 52 characters of lower-case base32, which is also a valid host name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; 32]);

/// The error for text that is not a public key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a public key; expected 52 characters, each a letter or a digit from 2 to 7")]
pub struct ParsePublicKeyError {
    text: String,
}

impl PublicKey {
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    pub(crate) fn from_spki(der: &[u8]) -> Option<Self> {
        der.strip_prefix(&SPKI_PREFIX)?.try_into().ok().map(Self)
    }

    pub(crate) fn to_spki(self) -> SubjectPublicKeyInfoDer<'static> {
        [&SPKI_PREFIX[..], &self.0].concat().into()
    }

    /// Parses the "certificate" of an RFC 7250 handshake, which is the raw public key.
    pub(crate) fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        Self::from_spki(certificate)
    }

    pub(crate) fn server_name(self) -> ServerName<'static> {
        ServerName::try_from(self.to_string()).expect("a base32 key is a valid host name")
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE32_NOPAD.encode(&self.0).to_ascii_lowercase())
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for PublicKey {
    type Err = ParsePublicKeyError;

    fn from_str(text: &str) -> Result<Self, ParsePublicKeyError> {
        let key_bytes = BASE32_NOPAD.decode(text.trim().to_ascii_uppercase().as_bytes()).ok();
        let key = key_bytes.and_then(|bytes| bytes.try_into().ok()).map(Self);
        key.ok_or_else(|| ParsePublicKeyError { text: text.chars().take(80).collect() })
    }
}

impl Serialize for PublicKey {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PublicKey {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_key_round_trips() {
        let key = PublicKey([0xa7; 32]);
        let text = key.to_string();
        assert_eq!((text.len(), text.parse()), (52, Ok(key)));
        assert_eq!(format!("  {}\n", text.to_ascii_uppercase()).parse(), Ok(key));
        assert_eq!(PublicKey::from_spki(&key.to_spki()), Some(key));
        assert_eq!(key.server_name().to_str(), text);
    }

    #[test]
    fn invalid_public_keys_are_rejected() {
        let valid_key = PublicKey([0xa7; 32]).to_string();
        // The unused bits of the last character must be zero.
        let trailing_bits = format!("{}b", &valid_key[..51]);
        for text in [
            "",
            "a",
            &valid_key[1..],
            &format!("{valid_key}a"),
            &valid_key.replace('t', "1"),
            &trailing_bits,
            &"é".repeat(26),
        ] {
            assert!(text.parse::<PublicKey>().is_err(), "{text}");
        }
        let error = "x".repeat(9999).parse::<PublicKey>().expect_err("too long");
        assert!(error.to_string().len() < 200, "the error must truncate long input");
        assert_eq!(PublicKey::from_spki(&[0; 44]), None);
        assert_eq!(PublicKey::from_spki(&SPKI_PREFIX), None);
    }
}
