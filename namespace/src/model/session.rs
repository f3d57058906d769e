//! Clients, what they hold, and what they were answered.

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Sequence, Timestamp};

use crate::model::error::Error;
use crate::model::identity::SessionOwner;
use crate::model::reply::Reply;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SessionRow {
    #[n(0)]
    pub(crate) client: String,
    #[n(1)]
    pub(crate) opened: Timestamp,
    /// Its leases are being released step by step; it can do nothing more.
    #[n(2)]
    pub(crate) ending: bool,
    /// Ranges that it holds locked.
    #[n(3)]
    #[cbor(default)]
    pub(crate) locks: u32,
    /// Files that it has open.
    #[n(4)]
    #[cbor(default)]
    pub(crate) open_files: u32,
    /// Who opened it, if that is known. From level 2 on.
    #[n(5)]
    pub(crate) owner: Option<SessionOwner>,
    /// The uid of the named writer that it belongs to, whose name is `client`. From level 3 on.
    #[n(6)]
    pub(crate) writer: Option<u32>,
    /// The number of blocks that it may allocate before its pending blocks are counted again.
    #[n(7)]
    pub(crate) allowance: Option<u32>,
}

impl SessionRow {
    pub(crate) const ALLOWANCE_SINCE: ClusterLevel = ClusterLevel::new(4);
}

/// How often a session has a file open; never zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct HandlesRow {
    #[n(0)]
    pub(crate) count: u32,
    /// The number of these handles that belong to writers; absent rather than zero.
    #[n(1)]
    pub(crate) writers: Option<u32>,
}

impl HandlesRow {
    pub(crate) const WRITERS_SINCE: ClusterLevel = ClusterLevel::new(4);
}

/// The answer of an operation, kept for retries.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ResultRow {
    #[n(0)]
    pub(crate) sequence: Sequence,
    #[n(1)]
    pub(crate) result: Result<Reply, Error>,
}
