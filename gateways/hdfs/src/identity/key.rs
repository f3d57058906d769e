//! The key that the gateways of a cluster share to sign tokens.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

const MIN_LENGTH: usize = 32;
pub(crate) const SIGNATURE_LENGTH: usize = 32;

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("cannot use the key {}: {error}; copy it from another HDFS gateway, or create the first with `openssl rand -hex 32`", .path.display())]
    Io { path: PathBuf, error: io::Error },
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
        let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let written =
            file.and_then(|mut file| writeln!(file, "{}", hex::encode(random::<32>())).and_then(|()| file.sync_all()));
        written.map_err(|error| KeyError::Io { path: path.to_owned(), error })
    }

    /// Reads a key, and ignores white space around it.
    pub fn load(path: &Path) -> Result<Self, KeyError> {
        let content = fs::read(path).map_err(|error| KeyError::Io { path: path.to_owned(), error })?;
        let secret = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&content).trim_ascii();
        if secret.len() < MIN_LENGTH { Err(KeyError::TooShort(path.to_owned())) } else { Ok(Self::new(secret)) }
    }

    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"))
    }

    /// Signs a message. Signatures for different purposes are unrelated.
    pub(crate) fn sign(&self, purpose: &str, message: &[u8]) -> [u8; SIGNATURE_LENGTH] {
        self.0.clone().chain_update(purpose).chain_update([0]).chain_update(message).finalize().into_bytes().into()
    }

    /// Returns a public value by which gateways compare their keys.
    pub(crate) fn fingerprint(&self) -> String {
        hex::encode(&self.sign("fingerprint", &[])[..8])
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes
}
