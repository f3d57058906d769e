//! Directories in which one session may acknowledge changes before it commits them.

use std::collections::BTreeSet;

use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::{ByteSize, InodeId, SessionId, Timestamp};

use crate::model::arguments::{FileLayout, PathRef};
use crate::model::inode::Attributes;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct DelegationRow {
    #[n(0)]
    pub(crate) session: SessionId,
    /// The time of the grant, which is a lower bound for the times of deferred changes.
    #[n(1)]
    pub(crate) granted: Timestamp,
    /// The ancestors of the directory. Each has a mark for this delegation.
    #[n(2)]
    pub(crate) ancestors: Vec<InodeId>,
    /// The layout of new files. The holder relies on it and on `inline_max` even if a later leader has other settings.
    #[n(3)]
    pub(crate) layout: FileLayout,
    #[n(4)]
    pub(crate) inline_max: ByteSize,
}

/// The delegations and reserved inode numbers of a session. Created with its first delegation.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct HolderRow {
    #[n(0)]
    pub(crate) directories: BTreeSet<InodeId>,
    /// Unused numbers for new inodes, ascending.
    #[n(1)]
    pub(crate) inodes: Vec<InodeRange>,
}

impl HolderRow {
    /// Releases the reserved numbers below `inode`.
    pub(crate) fn skip_to(&mut self, inode: InodeId) {
        self.inodes.retain_mut(|range| {
            range.start = range.start.max(inode);
            range.start < range.end
        });
    }

    pub(crate) fn has_reserved(&self, inode: InodeId) -> bool {
        self.inodes.iter().any(|range| (range.start..range.end).contains(&inode))
    }
}

/// The inode numbers `start..end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct InodeRange {
    #[n(0)]
    pub start: InodeId,
    #[n(1)]
    pub end: InodeId,
}

/// A delegated directory, or a file with a write journal, and its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Delegation {
    #[n(0)]
    pub directory: InodeId,
    #[n(1)]
    pub session: SessionId,
}

/// The state that a holder needs to compute the results of its changes locally.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DelegationGrant {
    #[n(0)]
    pub attributes: Attributes,
    /// The entries of the directory and of its ancestors, the nearest first.
    #[n(1)]
    pub path: Vec<PathRef>,
    #[n(2)]
    pub layout: FileLayout,
    #[n(3)]
    pub inline_max: ByteSize,
    /// The primary group of the caller.
    #[n(4)]
    pub gid: u32,
    #[n(5)]
    pub reservation: Reservation,
    /// The encryption key of new files.
    #[n(6)]
    pub key: Option<KeyId>,
}

/// The clock of the cluster, and the inode numbers that a holder may use.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Reservation {
    #[n(0)]
    pub time: Timestamp,
    #[n(1)]
    pub inodes: Vec<InodeRange>,
}
