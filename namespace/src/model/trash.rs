//! Items of the trash.

use minicbor::{Decode, Encode};
use types::{InodeId, Timestamp};

use crate::model::arguments::PathRef;

/// The owner of soft-deleted items. On Linux this uid means "no user".
pub const SOFT_DELETED_UID: u32 = u32::MAX;

/// An item in the trash.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TrashRow {
    /// The absolute path at the time of removal. If that is too long, it is relative to the parent directory.
    #[n(0)]
    pub from: PathRef,
    /// The original parent directory.
    #[n(1)]
    pub directory: InodeId,
    #[n(2)]
    pub removed: Timestamp,
    /// The time at which the item is permanently deleted.
    #[n(3)]
    pub due: Timestamp,
}
