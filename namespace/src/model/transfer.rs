//! The rows with which subscriptions get the result of a restore, a clone or a mirror round (`docs/formats/feeds.md`).

use minicbor::{Decode, Encode};
use types::{InodeId, SessionId};

use crate::model::feed::{DirectoryRights, EventPlace, EventSubject};

/// A transfer into a directory whose result has not been reported completely.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct TransferRow {
    /// The session that makes the steps, until it ends the transfer.
    #[n(0)]
    pub(crate) session: Option<SessionId>,
    /// Whether that session has ended it after its last step.
    #[n(1)]
    pub(crate) is_complete: bool,
    #[n(2)]
    pub(crate) actor: u32,
    #[n(3)]
    pub(crate) buckets: Vec<TransferBucket>,
}

/// The part of a subscribed bucket that a transfer can change.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct TransferBucket {
    #[n(0)]
    pub(crate) directory: InodeId,
    /// The path of the transfer's directory in the feed. It is empty if the whole bucket is inside.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) prefix: Vec<u8>,
}

/// A path that a transfer has touched.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct TouchedRow {
    /// The entry at this path before the first step.
    #[n(0)]
    pub(crate) before: Option<EntryState>,
    /// Whether a directory with entries has arrived there, or has left.
    #[n(1)]
    pub(crate) has_moved_tree: bool,
}

/// An entry in a feed, with all that its events need.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct EntryState {
    #[n(0)]
    pub(crate) place: EventPlace,
    #[n(1)]
    pub(crate) subject: EventSubject,
    /// Present for a directory.
    #[n(2)]
    pub(crate) rights: Option<DirectoryRights>,
    /// Whether it is a directory that is not an object.
    #[n(3)]
    pub(crate) is_implicit: bool,
}
