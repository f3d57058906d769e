//! Generates, encodes and parses key pairs.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::str::FromStr;
use std::sync::Arc;

use data_encoding::BASE64;
use rustls::crypto::ring::sign::any_eddsa_type;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::public_key::PublicKey;

/// The DER bytes before the 32-byte secret of an Ed25519 key in PKCS #8 (RFC 8410).
const PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/// An Ed25519 key pair, the identity of a cluster, a node or a user.
///
/// Its text is the PKCS #8 form in base64: one line in a configuration file ([`Self::to_base64`]), or between the lines of
/// a PEM file ([`Self::to_pem`]), as `openssl genpkey -algorithm ed25519` writes it. Both are parsed.
#[derive(Clone)]
pub struct KeyPair {
    pkcs8: Zeroizing<Vec<u8>>,
    signing_key: Arc<dyn SigningKey>,
    public: PublicKey,
}

// A key pair is immutable, so a panic cannot leave it inconsistent. This keeps the client types that hold it unwind
// safe.
impl UnwindSafe for KeyPair {}
impl RefUnwindSafe for KeyPair {}

/// The reason why text is not a key pair. It never includes the text, which may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseKeyPairError {
    #[error(
        "it holds no secret key; expected 64 characters of base64, or PEM text that starts with -----BEGIN PRIVATE \
         KEY-----"
    )]
    Missing,
    #[error("it holds a public key or a certificate, not the secret key that belongs to it")]
    Public,
    #[error("the key has a passphrase; remove it with: openssl pkey -in FILE -out NEW")]
    Encrypted,
    #[error("the key is truncated or damaged")]
    Damaged,
    #[error("the key is not an Ed25519 key")]
    OtherKind,
}

impl KeyPair {
    /// Generates a random key pair.
    ///
    /// # Panics
    /// If the system's random number generator fails.
    pub fn generate() -> Self {
        let mut pkcs8 = Zeroizing::new([&PKCS8_PREFIX[..], &[0; 32]].concat());
        getrandom::fill(&mut pkcs8[PKCS8_PREFIX.len()..]).expect("the system random number generator works");
        Self::from_pkcs8(pkcs8).expect("any 32 bytes are a valid Ed25519 seed")
    }

    fn from_pkcs8(pkcs8: Zeroizing<Vec<u8>>) -> Result<Self, ParseKeyPairError> {
        match pkcs8.as_slice() {
            [0x30, length @ 0..0x80, body @ ..] if body.len() != usize::from(*length) => {
                return Err(ParseKeyPairError::Damaged);
            }
            [0x30, ..] => {}
            _ => return Err(ParseKeyPairError::Missing),
        }
        let key = PrivatePkcs8KeyDer::from(pkcs8.as_slice());
        let signing_key = any_eddsa_type(&key).map_err(|_| ParseKeyPairError::OtherKind)?;
        let public = signing_key.public_key().and_then(|spki| PublicKey::from_spki(&spki));
        Ok(Self { public: public.ok_or(ParseKeyPairError::OtherKind)?, pkcs8, signing_key })
    }

    pub fn public(&self) -> PublicKey {
        self.public
    }

    /// Encodes the secret key as one line of base64, for a configuration file.
    pub fn to_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(BASE64.encode(&self.pkcs8))
    }

    /// Encodes the secret key as PEM.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let mut pem = Zeroizing::new(String::with_capacity(256));
        pem.push_str("-----BEGIN PRIVATE KEY-----\n");
        pem.push_str(&self.to_base64());
        pem.push_str("\n-----END PRIVATE KEY-----\n");
        pem
    }

    /// Returns the key for rustls, with the raw public key in place of a certificate.
    pub(crate) fn certified(&self) -> Arc<CertifiedKey> {
        let certificate = self.public.to_spki().to_vec().into();
        Arc::new(CertifiedKey::new(vec![certificate], Arc::clone(&self.signing_key)))
    }
}

impl FromStr for KeyPair {
    type Err = ParseKeyPairError;

    fn from_str(text: &str) -> Result<Self, ParseKeyPairError> {
        if !text.contains("-----BEGIN ") {
            let pkcs8 = BASE64.decode(text.trim().as_bytes()).map_err(|_| ParseKeyPairError::Missing)?;
            return Self::from_pkcs8(Zeroizing::new(pkcs8));
        }
        // An editor or a mail may have indented the lines.
        let lines = text.lines().flat_map(|line| [line.trim(), "\n"]);
        match PrivateKeyDer::from_pem_slice(Zeroizing::new(lines.collect::<String>()).as_bytes()) {
            Ok(PrivateKeyDer::Pkcs8(key)) => Self::from_pkcs8(Zeroizing::new(key.secret_pkcs8_der().to_vec())),
            Ok(_) => Err(ParseKeyPairError::OtherKind),
            Err(pem::Error::NoItemsFound) if text.contains("ENCRYPTED") => Err(ParseKeyPairError::Encrypted),
            Err(pem::Error::NoItemsFound) if text.contains("PUBLIC KEY") || text.contains("CERTIFICATE") => {
                Err(ParseKeyPairError::Public)
            }
            Err(pem::Error::NoItemsFound) => Err(ParseKeyPairError::OtherKind),
            Err(_) => Err(ParseKeyPairError::Damaged),
        }
    }
}

impl<'de> Deserialize<'de> for KeyPair {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Zeroizing::new(String::deserialize(deserializer)?).parse().map_err(serde::de::Error::custom)
    }
}

impl PartialEq for KeyPair {
    fn eq(&self, other: &Self) -> bool {
        self.public == other.public
    }
}

impl Eq for KeyPair {}

/// Shows the public half only.
impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").field("public", &self.public).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key from `openssl genpkey -algorithm ed25519`, and its public key from `openssl pkey -pubout`.
    const OPENSSL: &str = "-----BEGIN PRIVATE KEY-----\n\
        MC4CAQAwBQYDK2VwBCIEIHbPfRhM7zQA5Xc079T164APECbGkNtQeWjeG3EFUREv\n\
        -----END PRIVATE KEY-----\n";
    const OPENSSL_PUBLIC: &str = "MCowBQYDK2VwAyEARxz8EDlSs9o9nr4nKHAAsHIBh0B49/jzWNTunNeXwcI=";

    #[test]
    fn openssl_key_round_trips() {
        let pair: KeyPair = OPENSSL.parse().expect("an Ed25519 key");
        assert_eq!(*pair.to_pem(), OPENSSL);
        let public = BASE64.decode(OPENSSL_PUBLIC.as_bytes()).expect("base64");
        assert_eq!(*pair.public().to_spki(), public);
    }

    #[test]
    fn generated_key_pair_round_trips() {
        let pair = KeyPair::generate();
        assert_ne!(pair, KeyPair::generate());
        assert_eq!(pair.to_base64().parse(), Ok(pair.clone()));
        assert_eq!(format!(" {}\r\n", *pair.to_base64()).parse(), Ok(pair.clone()));
        let pem = pair.to_pem();
        for text in [pem.clone(), pem.replace('\n', "\r\n").into(), format!("  {}", pem.replace('\n', "\n  ")).into()] {
            assert_eq!(text.parse(), Ok(pair.clone()));
        }
    }

    #[test]
    fn parse_error_identifies_the_kind_of_input() {
        let pem = KeyPair::generate().to_pem();
        let begin = "-----BEGIN ";
        let end = "-----END ";
        let section = |kind: &str, body: &str| format!("{begin}{kind}-----\n{body}\n{end}{kind}-----\n");
        for (text, error) in [
            ("", ParseKeyPairError::Missing),
            ("secret", ParseKeyPairError::Missing),
            ("AAAA", ParseKeyPairError::Missing),
            ("MC4CAQAwBQYDK2VwBCIEIHbPfRhM", ParseKeyPairError::Damaged),
            (&pem[..60], ParseKeyPairError::Damaged),
            (&pem.replace("MC4C", "MC4!"), ParseKeyPairError::Damaged),
            (&section("PUBLIC KEY", OPENSSL_PUBLIC), ParseKeyPairError::Public),
            (&section("ENCRYPTED PRIVATE KEY", "AAAA"), ParseKeyPairError::Encrypted),
            (&section("RSA PRIVATE KEY", "AAAA"), ParseKeyPairError::OtherKind),
            (&section("PRIVATE KEY", "AAAA"), ParseKeyPairError::Missing),
            (&section("PRIVATE KEY", "MAMCAQA="), ParseKeyPairError::OtherKind),
            (&section("OPENSSH PRIVATE KEY", "AAAA"), ParseKeyPairError::OtherKind),
        ] {
            assert_eq!(text.parse::<KeyPair>(), Err(error), "{text}");
        }
    }

    /// Checks invariant 5.
    #[test]
    fn debug_output_hides_the_secret() {
        let pair = KeyPair::generate();
        let debug = format!("{pair:?}");
        assert!(debug.contains(&pair.public().to_string()), "{debug}");
        assert!(!debug.contains(&pair.to_base64()[24..40]), "{debug}");
        let secret = format!("{:?}", &pair.pkcs8[PKCS8_PREFIX.len()..][..4]);
        assert!(!debug.contains(secret.trim_matches(['[', ']'])), "{debug}");
    }
}
