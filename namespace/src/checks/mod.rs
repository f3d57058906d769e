//! Consistency checks of a whole state.

pub mod file_encryption;
pub mod fsck;
#[cfg(any(test, feature = "invariants"))]
pub mod invariants;
pub(crate) mod replica_index;
pub(crate) mod rows;
