//! Sessions, their open handles, and their stored replies.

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
    /// Whether the session is fenced while its resources are released in steps.
    #[n(2)]
    pub(crate) ending: bool,
    /// The number of ranges that the session has locked.
    #[n(3)]
    #[cbor(default)]
    pub(crate) locks: u32,
    /// The number of files that the session has open.
    #[n(4)]
    #[cbor(default)]
    pub(crate) open_files: u32,
    /// The owner of the session, if known. From level 2 on.
    #[n(5)]
    pub(crate) owner: Option<SessionOwner>,
    /// The uid of the named writer that owns the session. Its name is `client`. From level 3 on.
    #[n(6)]
    pub(crate) writer: Option<u32>,
    /// The number of blocks that the session may allocate before its pending blocks are counted again.
    #[n(7)]
    pub(crate) allowance: Option<u32>,
}

impl SessionRow {
    pub(crate) const ALLOWANCE_SINCE: ClusterLevel = ClusterLevel::new(4);
}

/// The number of handles of a session on a file, which is never zero.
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

/// The reply to an operation, stored for retries.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ResultRow {
    #[n(0)]
    pub(crate) sequence: Sequence,
    #[n(1)]
    pub(crate) result: Result<Reply, Error>,
}
