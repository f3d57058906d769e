//! The cipher that the leader has attached to a request, as the command sees it.

use encryption::{Cipher, KeyId};

use crate::model::{EncryptionError, Outcome, RequestEncryption, StreamPosition, StreamSection};

/// The cipher of a command's byte strings, and the source of the ciphers of its new blocks.
#[derive(Debug, Default)]
pub(crate) struct RequestCipher {
    /// `None` for plaintext.
    cipher: Option<Cipher>,
    next_block: Option<Cipher>,
    /// Whether the leader could not determine the key.
    pub(crate) is_withheld: bool,
    /// Present, and `true`, if the writer has chosen the key. Rows store it in this form.
    pub(crate) is_chosen: Option<bool>,
}

impl RequestCipher {
    pub(crate) const fn new(encryption: Option<RequestEncryption>) -> Self {
        let cipher = match encryption {
            Some(RequestEncryption::Cipher(cipher) | RequestEncryption::Chosen(cipher)) => Some(cipher),
            Some(RequestEncryption::Withheld) | None => None,
        };
        let is_withheld = matches!(encryption, Some(RequestEncryption::Withheld));
        let is_chosen = if matches!(encryption, Some(RequestEncryption::Chosen(_))) { Some(true) } else { None };
        Self { cipher, next_block: cipher, is_withheld, is_chosen }
    }

    pub(crate) const fn get(&self) -> Option<Cipher> {
        self.cipher
    }

    pub(crate) fn key(&self) -> Option<KeyId> {
        self.cipher.map(|cipher| cipher.key)
    }

    /// Fails unless the leader has used `key`. It chose from a state that earlier commands may have changed since.
    pub(crate) fn check(&self, key: Option<KeyId>) -> Outcome<()> {
        if self.key() == key { Ok(()) } else { Err(EncryptionError::OutdatedCipher.into()) }
    }

    /// Returns the position at which the first byte string of a section was encrypted.
    pub(crate) fn stream(&self, section: StreamSection) -> Option<StreamPosition> {
        StreamPosition::start_of(section, self.cipher)
    }

    /// Returns the cipher of a new block. Each call returns another salt.
    pub(crate) fn next_block(&mut self) -> Option<Cipher> {
        let cipher = self.next_block?;
        self.next_block = Some(Cipher { salt: cipher.salt.successor(), ..cipher });
        Some(cipher)
    }
}
