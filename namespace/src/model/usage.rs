//! The usage and quotas of directories.

use std::fmt;

use minicbor::{Decode, Encode};
use types::Reason;

/// The resource that a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum QuotaKind {
    #[n(0)]
    RawBytes,
    #[n(1)]
    Inodes,
}

impl fmt::Display for QuotaKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RawBytes => "bytes with replicas",
            Self::Inodes => "files and directories",
        })
    }
}

impl QuotaKind {
    pub(crate) const fn reason(self) -> Reason {
        match self {
            Self::RawBytes => Reason::SpaceQuota,
            Self::Inodes => Reason::InodeQuota,
        }
    }

    pub(crate) const fn used(self, usage: &Usage) -> u64 {
        match self {
            Self::RawBytes => usage.raw_bytes,
            Self::Inodes => usage.files + usage.directories,
        }
    }
}

/// The totals of a directory's subtree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Usage {
    /// The number of direct entries.
    #[n(0)]
    pub entries: u64,
    /// The number of non-directory inodes in the subtree.
    #[n(1)]
    pub files: u64,
    /// The number of directories in the subtree, excluding this one.
    #[n(2)]
    pub directories: u64,
    /// The total length of the files.
    #[n(3)]
    pub bytes: u64,
    /// The total length of the files, each multiplied by its replication factor.
    #[n(4)]
    pub raw_bytes: u64,
}

/// The limits on the usage of a directory. `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Quota {
    /// The limit on [`Usage::raw_bytes`].
    #[n(0)]
    pub raw_bytes: Option<u64>,
    /// The limit on the total number of files and directories in the subtree.
    #[n(1)]
    pub inodes: Option<u64>,
}

/// The totals of the whole namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Totals {
    /// The number of blocks, including the blocks of removed files that are not freed yet.
    #[n(0)]
    pub blocks: u64,
    #[n(1)]
    pub files: u64,
    /// The number of directories, excluding the root.
    #[n(2)]
    pub directories: u64,
    #[n(3)]
    pub bytes: u64,
    #[n(4)]
    pub raw_bytes: u64,
    /// The number of sessions that have not been removed yet.
    #[n(5)]
    pub sessions: u64,
}
