//! The cipher of stored content, and the derivation of its keys. The formats are in `docs/formats/encryption.md`.
//!
//! A named key has versions, each a [`KeySecret`]. A secret and a [`Salt`] give a [`DataKey`], whose key stream encrypts
//! one block, or the byte strings of one command. The crate is pure: callers supply all randomness.
//!
//! 1. No position of a key stream encrypts two plaintexts. An [`Encryptor`] only advances, and each salt is used once.
//! 2. Keys are never shown by `Debug`, and have no encoding with which they could enter a row or a command.

mod cipher;
mod secret;
mod stream;

pub use cipher::{Algorithm, Cipher, KeyId, Salt};
pub use secret::{KEY_LENGTH, KeyPurpose, KeySecret, SecretSource};
pub use stream::{DataKey, Encryptor};
