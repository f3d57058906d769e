//! A master key in a file. A wrapped secret is a random nonce, followed by the output of XChaCha20-Poly1305.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
use encryption::{KEY_LENGTH, KeySecret};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::binding::KeyBinding;
use crate::error::WrapFailure;

const NONCE_LENGTH: usize = 24;

#[derive(Debug, Clone)]
pub(crate) struct FileMasterKey {
    pub(crate) path: PathBuf,
    /// `file:` and a fingerprint, which is independent of the path and the encoding.
    pub(crate) name: String,
    key: KeySecret,
}

impl FileMasterKey {
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let bytes = tls::key_file::read_bytes(path).map_err(|error| error.to_string())?;
        let key = parse(&bytes).ok_or_else(|| {
            let expected = "32 bytes in hexadecimal, in base64 or raw";
            format!("{} is not a master key: expected {expected}; openssl rand -hex 32 prints one", path.display())
        })?;
        let digest = Sha256::new().chain_update("ashlar master key 1").chain_update(key.as_bytes()).finalize();
        Ok(Self { path: path.to_owned(), name: format!("file:{}", hex::encode(&digest[..8])), key })
    }

    /// Fails if a restart would not find this key in the file.
    pub(crate) async fn check_unchanged(&self) -> Result<(), String> {
        let path = self.path.clone();
        let found =
            tokio::task::spawn_blocking(move || Self::open(&path)).await.map_err(|error| error.to_string())??;
        if found.name != self.name {
            return Err(format!(
                "{} holds the master key {} instead of {}",
                self.path.display(),
                found.name,
                self.name
            ));
        }
        Ok(())
    }

    pub(crate) fn wrap(&self, binding: &KeyBinding, secret: &KeySecret) -> Result<Vec<u8>, WrapFailure> {
        let mut nonce = [0; NONCE_LENGTH];
        getrandom::fill(&mut nonce)
            .map_err(|error| WrapFailure::Outage(format!("no source of randomness: {error}")))?;
        let payload = Payload { msg: secret.as_bytes(), aad: &binding.encode() };
        let sealed = self.cipher().encrypt(&nonce.into(), payload).expect("a secret is below the length limit");
        Ok([nonce.as_slice(), &sealed].concat())
    }

    pub(crate) fn unwrap(&self, binding: &KeyBinding, wrapped: &[u8]) -> Result<KeySecret, WrapFailure> {
        let open = || {
            let (nonce, msg) = wrapped.split_first_chunk::<NONCE_LENGTH>()?;
            to_secret(self.cipher().decrypt(nonce.into(), Payload { msg, aad: &binding.encode() }).ok()?)
        };
        open().ok_or_else(WrapFailure::foreign_secret)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(self.key.as_bytes().into())
    }
}

/// Parses the content of a key file.
pub(crate) fn parse(bytes: &[u8]) -> Option<KeySecret> {
    // Text of this length is a password or half a key. Random bytes are all ASCII once in 2^32 times.
    if bytes.len() == KEY_LENGTH && !bytes.is_ascii() {
        return to_secret(bytes.to_vec());
    }
    let mut text = Zeroizing::new(types::text::decode(bytes).ok()?);
    // `xxd -p` breaks the line.
    text.retain(|character| !character.is_whitespace());
    let digits = text.trim_end_matches('=');
    if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return to_secret(hex::decode(digits).ok()?);
    }
    to_secret(STANDARD_NO_PAD.decode(digits).or_else(|_| URL_SAFE_NO_PAD.decode(digits)).ok()?)
}

fn to_secret(bytes: Vec<u8>) -> Option<KeySecret> {
    Zeroizing::new(bytes).as_slice().try_into().ok().map(KeySecret::from_bytes)
}
