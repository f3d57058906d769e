//! Sums over what lies below a directory, and their bounds.

use std::fmt;

use minicbor::{Decode, Encode};
use types::Reason;

/// What a quota counts.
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

    pub(crate) const fn of(self, usage: &Usage) -> u64 {
        match self {
            Self::RawBytes => usage.raw_bytes,
            Self::Inodes => usage.files + usage.directories,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Usage {
    /// Direct entries.
    #[n(0)]
    pub entries: u64,
    /// Files below, at any depth.
    #[n(1)]
    pub files: u64,
    /// Directories below, at any depth, this one not counted.
    #[n(2)]
    pub directories: u64,
    /// Lengths of those files.
    #[n(3)]
    pub bytes: u64,
    /// Lengths of those files times their wanted replicas.
    #[n(4)]
    pub raw_bytes: u64,
}

/// Bounds on the sums of a directory; what is absent has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Quota {
    /// Of [`Usage::raw_bytes`].
    #[n(0)]
    pub raw_bytes: Option<u64>,
    /// Of files and directories below together.
    #[n(1)]
    pub inodes: Option<u64>,
}

/// The totals of the whole namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Totals {
    /// Every block that has a row, those of removed files that are not freed yet included.
    #[n(0)]
    pub blocks: u64,
    #[n(1)]
    pub files: u64,
    /// The root not counted.
    #[n(2)]
    pub directories: u64,
    #[n(3)]
    pub bytes: u64,
    #[n(4)]
    pub raw_bytes: u64,
    /// Sessions that are not ended yet.
    #[n(5)]
    pub sessions: u64,
}
