//! Wraps the secrets of named keys with a master key: a file, or a transit key of Vault or OpenBao.
//!
//! 1. A wrapped secret is bound to its cluster, key and version, and unwraps for no other.
//! 2. Only an explicit answer of the key service is a refusal. Every other failure of a request is an outage.
//! 3. No error, name or `Debug` output contains a master key, a token or a secret.

mod binding;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod key_file;
mod key_set;
mod settings;
#[cfg(test)]
mod tests;
mod vault;

pub use binding::KeyBinding;
pub use error::MasterKeyError;
pub use key_set::{MAX_BATCH, MasterKeys};
pub use settings::{EncryptionSettings, MasterKeySettings, VaultAddresses, VaultAuth, VaultSettings};
