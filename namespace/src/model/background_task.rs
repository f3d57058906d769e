//! The background tasks that operators can pause, and their paused state.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// Work that the leader does without a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum BackgroundTask {
    #[n(0)]
    Repair,
    #[n(1)]
    Deletion,
    #[n(2)]
    Recovery,
    #[n(3)]
    Garbage,
    #[n(4)]
    Trash,
    #[n(5)]
    Ttl,
    #[n(6)]
    Uploads,
    #[n(7)]
    Compaction,
    /// Scheduled snapshots. Needs level 3.
    #[n(8)]
    Snapshots,
    /// Lifecycle rules of buckets. Needs level 3.
    #[n(9)]
    Lifecycle,
    /// Erasure coding. Needs level 3.
    #[n(10)]
    Coding,
}

impl BackgroundTask {
    pub const ALL: [Self; 11] = [
        Self::Repair,
        Self::Deletion,
        Self::Recovery,
        Self::Garbage,
        Self::Trash,
        Self::Ttl,
        Self::Uploads,
        Self::Compaction,
        Self::Snapshots,
        Self::Lifecycle,
        Self::Coding,
    ];

    /// Returns the name that operators use for the task.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::Deletion => "deletion",
            Self::Recovery => "recovery",
            Self::Garbage => "garbage",
            Self::Trash => "trash",
            Self::Ttl => "time-to-live",
            Self::Uploads => "uploads",
            Self::Compaction => "compaction",
            Self::Snapshots => "snapshots",
            Self::Lifecycle => "lifecycle",
            Self::Coding => "coding",
        }
    }

    /// Returns the task with this name, if there is one.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|task| task.name() == name)
    }
}

/// A task that operators have paused.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PausedTask {
    #[n(0)]
    pub task: BackgroundTask,
    #[n(1)]
    pub since: Timestamp,
    /// The display name of the operator who paused it.
    #[n(2)]
    pub by: String,
}

/// All paused tasks, sorted by task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct PausedTasksRow {
    #[n(0)]
    pub(crate) tasks: Vec<PausedTask>,
}

/// Returns the paused tasks, sorted by task.
pub fn paused(view: &dyn View) -> Result<Vec<PausedTask>, ViewError> {
    let row: Option<PausedTasksRow> = view.row(key::PAUSED_TASKS)?;
    Ok(row.unwrap_or_default().tasks)
}
