//! Generates access keys and seals their secrets, which the replicated state stores only in encrypted form.
//!
//! A server needs the secret itself to verify a signature, so a hash is not enough. Secrets are encrypted with
//! XChaCha20-Poly1305 under a key file that only the servers and the administrators' tools have. The access key ID is
//! the associated data, so a sealed secret cannot be opened under another ID. The state, logs and snapshots of
//! namenodes hold nothing that could sign a request.

mod cipher;
mod error;
mod random;
mod temporary;

use std::fmt;
use std::path::Path;

use tls::key_file;
use zeroize::Zeroizing;

use crate::cipher::KEY_BYTES;
pub use crate::error::SecretError;
use crate::random::{ID_ALPHABET, SECRET_ALPHABET};
pub use crate::temporary::{MAX_SESSION_TOKEN, TemporaryKeys, generate_temporary_id, is_temporary};

/// The prefix of the associated data, before the access key ID.
const AAD_PREFIX: &str = "ashlar access key ";
const TARGET_AAD_PREFIX: &str = "ashlar target ";

/// The key that seals secrets.
#[derive(Clone)]
pub struct SealingKey(Zeroizing<[u8; KEY_BYTES]>);

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(..)")
    }
}

impl SealingKey {
    /// Generates a key and writes it to a new file that only its owner can read. Fails if the file exists.
    pub fn create(path: &Path) -> Result<Self, SecretError> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        random::fill(key.as_mut())?;
        let text = Zeroizing::new(hex::encode(key.as_ref()) + "\n");
        key_file::write_new_text(path, &text)?;
        Ok(Self(key))
    }

    /// Reads a key from a file. Fails unless the file is private, like every key file.
    pub fn load(path: &Path) -> Result<Self, SecretError> {
        let text = key_file::read_text(path)?;
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        hex::decode_to_slice(text.trim_ascii(), key.as_mut())
            .map_err(|_| SecretError::NotAKey { path: path.display().to_string() })?;
        Ok(Self(key))
    }

    /// Encrypts the secret of an access key. Fails for the ID of a temporary credential, which no stored key may have.
    pub fn seal(&self, id: &str, secret: &str) -> Result<Vec<u8>, SecretError> {
        if is_temporary(id) {
            return Err(SecretError::ReservedId { id: id.to_owned() });
        }
        cipher::seal(&cipher::new(&self.0), &format!("{AAD_PREFIX}{id}"), secret.as_bytes())
    }

    /// Decrypts the secret of an access key. Fails if it is damaged, or was sealed with another key or for another ID.
    pub fn open(&self, id: &str, sealed: &[u8]) -> Result<Zeroizing<String>, SecretError> {
        let secret = cipher::open(&cipher::new(&self.0), &format!("{AAD_PREFIX}{id}"), sealed);
        let secret = secret.and_then(|secret| String::from_utf8(secret).ok());
        secret.map(Zeroizing::new).ok_or_else(|| SecretError::Sealed { id: id.to_owned() })
    }

    /// Encrypts the settings of a notification target.
    pub fn seal_target(&self, name: &str, settings: &[u8]) -> Result<Vec<u8>, SecretError> {
        cipher::seal(&cipher::new(&self.0), &format!("{TARGET_AAD_PREFIX}{name}"), settings)
    }

    /// Decrypts the result of [`Self::seal_target`].
    pub fn open_target(&self, name: &str, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, SecretError> {
        let settings = cipher::open(&cipher::new(&self.0), &format!("{TARGET_AAD_PREFIX}{name}"), sealed);
        settings.map(Zeroizing::new).ok_or_else(|| SecretError::Sealed { id: format!("target {name}") })
    }

    /// Derives the keys of temporary credentials.
    pub fn temporary_keys(&self) -> TemporaryKeys {
        TemporaryKeys::derive(&self.0)
    }
}

/// Generates an access key, and returns its ID and its secret.
pub fn generate() -> Result<(String, Zeroizing<String>), SecretError> {
    Ok((random::string(20, ID_ALPHABET)?, Zeroizing::new(random::string(40, SECRET_ALPHABET)?)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tls::KeyFileError;

    use super::*;

    #[test]
    fn secret_opens_only_with_its_key_and_id() {
        let dir = tempfile::tempdir().expect("a directory");
        let key = SealingKey::create(&dir.path().join("a")).expect("created");
        let other_key = SealingKey::create(&dir.path().join("b")).expect("created");
        let sealed = key.seal("AKIA1", "secret").expect("sealed");
        assert_eq!(key.open("AKIA1", &sealed).expect("opens").as_str(), "secret");
        assert!(key.open("AKIA2", &sealed).is_err());
        assert!(other_key.open("AKIA1", &sealed).is_err());
        for index in 0..sealed.len() {
            let mut corrupt_secret = sealed.clone();
            corrupt_secret[index] ^= 1;
            assert!(key.open("AKIA1", &corrupt_secret).is_err(), "byte {index}");
            assert!(key.open("AKIA1", &sealed[..index]).is_err(), "cut at {index}");
        }
        assert!(!sealed.windows(6).any(|window| window == b"secret"));
        let temporary_id = generate_temporary_id().expect("generated");
        assert!(matches!(key.seal(&temporary_id, "secret"), Err(SecretError::ReservedId { .. })));
    }

    #[test]
    fn key_file_is_private_and_never_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("secrets.key");
        let key = SealingKey::create(&path).expect("created");
        assert!(SealingKey::create(&path).is_err(), "the file exists");
        let sealed = SealingKey::load(&path).expect("the key loads").seal("k", "s").expect("sealed");
        assert_eq!(key.open("k", &sealed).expect("the loaded key matches").as_str(), "s");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o660)).expect("changed");
        assert!(matches!(SealingKey::load(&path), Err(SecretError::File(KeyFileError::Exposed { .. }))));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("changed");
        std::fs::write(&path, "rubbish").expect("written");
        assert!(matches!(SealingKey::load(&path), Err(SecretError::NotAKey { .. })));
        assert_eq!(format!("{key:?}"), "SealingKey(..)");
    }

    #[test]
    fn generated_keys_differ() {
        let (id, secret) = generate().expect("created");
        assert_eq!((id.len(), secret.len()), (20, 40));
        assert_ne!(generate().expect("created").1, secret);
    }
}
