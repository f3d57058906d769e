//! The sealed form of secrets and session tokens: a version, a random nonce, and the XChaCha20-Poly1305 ciphertext.

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};

use crate::error::SecretError;
use crate::random;

pub(crate) const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 24;
/// The format version, which is the first byte of a sealed value.
const VERSION: u8 = 1;

pub(crate) fn new(key: &[u8; KEY_BYTES]) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(key.into())
}

pub(crate) fn seal(cipher: &XChaCha20Poly1305, associated_data: &str, value: &[u8]) -> Result<Vec<u8>, SecretError> {
    let mut nonce = [0; NONCE_BYTES];
    random::fill(&mut nonce)?;
    let payload = Payload { msg: value, aad: associated_data.as_bytes() };
    let ciphertext = cipher.encrypt(&nonce.into(), payload).expect("the value is within the cipher's length limit");
    Ok([&[VERSION][..], &nonce, &ciphertext].concat())
}

/// Returns `None` if the value is damaged, or was sealed with another key or other associated data.
pub(crate) fn open(cipher: &XChaCha20Poly1305, associated_data: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, ciphertext) = sealed.strip_prefix(&[VERSION])?.split_first_chunk::<NONCE_BYTES>()?;
    cipher.decrypt(nonce.into(), Payload { msg: ciphertext, aad: associated_data.as_bytes() }).ok()
}
