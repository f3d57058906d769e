//! The key of a cached name.

use types::InodeId;

/// A name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct DentryKey {
    pub(crate) directory: InodeId,
    pub(crate) name: Vec<u8>,
}
