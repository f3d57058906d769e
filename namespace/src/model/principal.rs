//! The sender of a request, and the permissions that a mode grants.

use std::fmt;

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Sequence, SessionId};

/// A user and its groups. Uid 0 and all members of the supergroup are superusers.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Principal {
    #[n(0)]
    pub uid: u32,
    #[n(1)]
    pub gid: u32,
    /// The supplementary groups, in any order. They may include `gid`.
    #[n(2)]
    pub groups: Vec<u32>,
    /// Set if the ancestors of the request's paths have already been checked.
    #[n(3)]
    pub path_check: Option<PathCheck>,
    /// Set, and never `false`, for a client that copies files as they are stored (module `file_keys`). From level 4 on.
    #[n(4)]
    pub verbatim: Option<bool>,
}

/// The component that has checked a path from where it begins, which may be a bind mount, a working directory or a descriptor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum PathCheck {
    /// The kernel, for a mount that the superuser runs.
    #[n(0)]
    Kernel,
}

impl PathCheck {
    /// The cluster level from which a principal may carry a path check.
    pub const SINCE: ClusterLevel = ClusterLevel::new(4);
}

impl Principal {
    pub(crate) fn is_in(&self, group: u32) -> bool {
        self.gid == group || self.groups.contains(&group)
    }
}

/// The session and sequence number that identify an operation across retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct CommandOrigin {
    #[n(0)]
    pub session: SessionId,
    #[n(1)]
    pub sequence: Sequence,
}

/// A permission that a mode bit grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Right {
    #[n(0)]
    Read,
    /// For a directory, the permission to change its entries.
    #[n(1)]
    Write,
    /// For a directory, the permission to look up its entries.
    #[n(2)]
    Search,
}

impl Right {
    pub(crate) const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Search];

    pub(crate) const fn bit(self) -> u32 {
        match self {
            Self::Read => 0o4,
            Self::Write => 0o2,
            Self::Search => 0o1,
        }
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read permission (r)",
            Self::Write => "write permission (w)",
            Self::Search => "search permission (x)",
        })
    }
}
