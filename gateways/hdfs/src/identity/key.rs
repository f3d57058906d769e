//! The key that the gateways of a cluster share to sign tokens.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use tls::{KeyFileError, key_file};

use crate::settings::HdfsSettings;

const MIN_LENGTH: usize = 32;
pub(crate) const SIGNATURE_LENGTH: usize = 32;

pub(crate) type Signature = [u8; SIGNATURE_LENGTH];

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error(
        "{0}; copy it from another HDFS gateway, or create the first with `(umask 077; openssl rand -hex 32 >hdfs.key)`"
    )]
    Missing(KeyFileError),
    #[error(transparent)]
    File(KeyFileError),
    #[error("the key {} has fewer than {MIN_LENGTH} characters; create one with `openssl rand -hex 32`", .0.display())]
    TooShort(PathBuf),
}

#[derive(Clone)]
pub struct SigningKey(Hmac<Sha256>);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

impl SigningKey {
    /// Writes a random key into a new file that only its owner can read.
    pub fn create(path: &Path) -> Result<(), KeyError> {
        key_file::write_new_text(path, &(hex::encode(random::<32>()) + "\n")).map_err(KeyError::File)
    }

    /// Reads a key, which may be binary, and ignores white space around it. Refuses a file that other users can read.
    pub fn load(path: &Path) -> Result<Self, KeyError> {
        let content = key_file::read_bytes(path).map_err(|error| match &error {
            KeyFileError::Read { reason, .. } if reason.kind() == io::ErrorKind::NotFound => KeyError::Missing(error),
            _ => KeyError::File(error),
        })?;
        let secret = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&content).trim_ascii();
        if secret.len() < MIN_LENGTH { Err(KeyError::TooShort(path.to_owned())) } else { Ok(Self::new(secret)) }
    }

    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"))
    }

    /// Signs a message. Signatures for different purposes are unrelated.
    pub(crate) fn sign(&self, purpose: &str, message: &[u8]) -> Signature {
        self.0.clone().chain_update(purpose).chain_update([0]).chain_update(message).finalize().into_bytes().into()
    }

    /// Returns a public value by which gateways compare their keys.
    pub(crate) fn fingerprint(&self) -> String {
        hex::encode(&self.sign("fingerprint", &[])[..8])
    }
}

/// The key with which a gateway signs, followed by the further keys that it accepts.
#[derive(Debug)]
pub struct KeyRing(Vec<SigningKey>);

impl KeyRing {
    /// Reads `key_file` and `accepted_key_files`.
    pub fn load(settings: &HdfsSettings) -> Result<Self, KeyError> {
        let paths = std::iter::once(&settings.key_file).chain(&settings.accepted_key_files);
        paths.map(|path| SigningKey::load(path)).collect::<Result<_, _>>().map(Self)
    }

    #[cfg(test)]
    pub(crate) fn of(secrets: &[&str]) -> Self {
        Self(secrets.iter().map(|secret| SigningKey::new(secret.as_bytes())).collect())
    }

    pub(crate) fn current(&self) -> &SigningKey {
        &self.0[0]
    }

    /// Returns every valid signature of a message.
    pub(crate) fn signatures(&self, purpose: &str, message: &[u8]) -> Vec<Signature> {
        self.0.iter().map(|key| key.sign(purpose, message)).collect()
    }

    /// Returns the key that has made a signature, if it is one of these.
    pub(crate) fn signer(&self, purpose: &str, message: &[u8], signature: &[u8]) -> Option<&SigningKey> {
        self.0.iter().find(|key| key.sign(purpose, message).ct_eq(signature).into())
    }

    /// Returns the fingerprints of the keys other than the current one.
    pub(crate) fn accepted_fingerprints(&self) -> Vec<String> {
        self.0[1..].iter().map(SigningKey::fingerprint).collect()
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn key_file_must_be_private() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("hdfs.key");
        assert!(matches!(SigningKey::load(&path), Err(KeyError::Missing(_))));
        SigningKey::create(&path).expect("created");
        SigningKey::load(&path).expect("a new key is private");
        fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("changed");
        assert!(matches!(SigningKey::load(&path), Err(KeyError::File(KeyFileError::Exposed { .. }))));
    }

    #[test]
    fn key_may_be_binary_but_not_short() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("hdfs.key");
        SigningKey::create(&path).expect("created");
        let secret = [0xff; MIN_LENGTH];
        fs::write(&path, [b"\xef\xbb\xbf", &secret[..], b"\r\n"].concat()).expect("written");
        assert_eq!(SigningKey::load(&path).expect("loaded").fingerprint(), SigningKey::new(&secret).fingerprint());
        fs::write(&path, &secret[1..]).expect("written");
        assert!(matches!(SigningKey::load(&path), Err(KeyError::TooShort(_))));
    }
}
