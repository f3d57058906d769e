use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::{Operation, level_3_if};
use crate::model::background_task::{self, BackgroundTask, PausedTask, PausedTasksRow};
use crate::model::limits::MAX_JOB_TEXT;
use crate::model::{AuditedOperation, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Pauses or resumes a background task. A pause persists across leader changes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PauseTask {
    #[n(0)]
    pub task: BackgroundTask,
    #[n(1)]
    pub paused: bool,
    /// The display name of the operator.
    #[n(2)]
    pub by: String,
}

impl Operation for PauseTask {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(matches!(self.task, BackgroundTask::Snapshots | BackgroundTask::Lifecycle | BackgroundTask::Coding))
    }

    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("PauseTask")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let task = self.task;
        txn.caller.check_superuser(|| task.name().to_owned())?;
        let mut tasks = background_task::paused(&txn.rows)?;
        match (tasks.binary_search_by_key(&task, |paused| paused.task), self.paused) {
            (Err(index), true) => {
                let by = self.by[..self.by.floor_char_boundary(MAX_JOB_TEXT)].to_owned();
                tasks.insert(index, PausedTask { task, since: txn.now, by });
            }
            (Ok(index), false) => drop(tasks.remove(index)),
            // The task is already in the requested state.
            (Ok(_), true) | (Err(_), false) => return Ok(Reply::Done),
        }
        txn.put(key::PAUSED_TASKS.to_vec(), &PausedTasksRow { tasks });
        Ok(Reply::Done)
    }
}
