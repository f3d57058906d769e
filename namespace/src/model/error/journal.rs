//! The refusals that concern write journals.

use types::{Code, InodeId};

refusals! {
    /// The reason why a command on a write journal is refused.
    enum JournalError;
    rows {
        NotAllowed = 0 { 0 inode: InodeId, 1 reason: String } => Code::NotSupported,
            ("{inode} cannot have a write journal: {reason}"), remedy ("commit each write separately");
        Lost = 1 { 0 inode: InodeId } => Code::LeaseLost,
            ("the write journal of {inode} was closed or recovered"), remedy ("store the writes that were not synced");
        NotRecovering = 2 { 0 place: String } => Code::InvalidArgument, of place,
            ("has no write journal in recovery, so there is no loss to accept");
        BadRecords = 3 { 0 inode: InodeId } => Code::InvalidArgument,
            ("the records or the checkpoint do not fit the write journal of {inode}");
    }
}
