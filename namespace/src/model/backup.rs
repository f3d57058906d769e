//! The times of backups, for which the blocks that compaction replaces are retained.
//!
//! A backup refers to the blocks that files had at its time. Compaction replaces them although the file does not change, so their
//! replicas stay until a newer backup exists.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::inode::FileBody;
use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// Blocks are retained for backups up to this age, and for at most this long.
pub const MAX_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The grace period that marks a replica as retained. The leader deletes it long before that.
pub const RETAINED: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct BackupsRow {
    /// The start of the last backup, whether or not it was completed.
    #[n(0)]
    pub attempted: Timestamp,
    /// The start of the last backup that was completed.
    #[n(1)]
    pub completed: Timestamp,
}

impl BackupsRow {
    pub fn load(view: &dyn View) -> Result<Self, ViewError> {
        Ok(view.row(key::BACKUPS)?.unwrap_or_default())
    }

    /// Returns whether a recent backup may have the present content of a file.
    pub(crate) fn covers_file(self, file: &FileBody, now: Timestamp) -> bool {
        // Uses the earlier time, because the mtime can be set to the future and an attribute change advances the ctime.
        let modified = file.mtime.min(file.ctime);
        // A time in the future is from before the time was set back, and thus precedes any backup since.
        let is_older = modified <= self.attempted || modified > now;
        self.attempted > Timestamp::EPOCH && is_older && now.since(self.attempted) < MAX_RETENTION
    }
}
