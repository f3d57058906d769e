//! Lists and controls jobs and the leader's background tasks.

use std::time::{Duration, UNIX_EPOCH};

use proto::v1;
use serde::{Serialize, Serializer};
use types::{BlockId, ByteSize, Code, JobId, NodeId, SessionId, Timestamp};

use crate::admin::Admin;
use crate::model::error::protocol_fault;
use crate::model::error::{Error, Fault};

/// The kind and parameters of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "kind")]
pub enum JobPlan {
    /// Moves replicas until every volume is within the threshold of the mean usage.
    Balance {
        /// The allowed deviation of a volume from the mean usage, in thousandths of its capacity.
        threshold_permille: u32,
        /// The bandwidth limit of each datanode, per second.
        bandwidth: ByteSize,
    },
    /// Decommissions a datanode.
    Decommission {
        /// The datanode to decommission.
        node: NodeId,
    },
    /// Allows a datanode to be absent for a limited time.
    Maintenance {
        /// The datanode in maintenance.
        node: NodeId,
        /// The time at which maintenance ends.
        until: Timestamp,
    },
    /// Reads and verifies every replica of one datanode or of all datanodes.
    Scrub {
        /// The datanode to scrub; `None` means all.
        node: Option<NodeId>,
        /// The number that identifies the scrub pass.
        pass: u64,
    },
}

impl JobPlan {
    /// Returns the kind of the job as a lowercase word, such as `balance`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Balance { .. } => "balance",
            Self::Decommission { .. } => "decommission",
            Self::Maintenance { .. } => "maintenance",
            Self::Scrub { .. } => "scrub",
        }
    }
}

/// The state of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// The job is in progress.
    Running,
    /// The job is paused and can be resumed.
    Paused,
    /// The job has completed successfully.
    Done,
    /// The job has ended with a failure.
    Failed,
    /// The job was cancelled.
    Cancelled,
}

impl JobState {
    /// Returns whether the job is done, has failed or was cancelled.
    pub const fn has_ended(self) -> bool {
        match self {
            Self::Running | Self::Paused => false,
            Self::Done | Self::Failed | Self::Cancelled => true,
        }
    }

    /// Returns the state as a lowercase word, such as `running`.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Background work that an operator started, with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Job {
    /// The id of the job.
    pub id: JobId,
    /// The kind and parameters of the job.
    pub plan: JobPlan,
    /// The human-readable name of the operator who started the job.
    pub owner: String,
    /// The human-readable reason for the job.
    pub reason: String,
    /// The current state.
    pub state: JobState,
    /// The time at which the job started.
    pub started: Timestamp,
    /// The time of the last change of state.
    pub changed: Timestamp,
    /// The completed work: bytes for a balance or a scrub, and blocks for a decommission.
    pub done: u64,
    /// The total work, in the unit of `done`; 0 if not known yet.
    pub total: u64,
    /// The estimated remaining time at the rate so far.
    pub eta: Option<Duration>,
    /// A description of the current activity, or of the condition that the job waits for.
    pub note: String,
    /// A description of the outcome, once the job has ended.
    pub result: Option<String>,
    /// A sample of the blocks that delay a decommission. Blocks that need intervention come first.
    pub held: Vec<HeldBlock>,
    /// The total number of blocks that delay the decommission.
    pub held_total: u64,
}

/// A block that delays the decommissioning of a datanode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HeldBlock {
    /// The id of the block.
    pub block: BlockId,
    /// One path of the block's file, if any, with invalid UTF-8 replaced.
    pub path: Option<String>,
    /// The length of the block.
    pub length: ByteSize,
    /// The reason why the block still needs the datanode.
    pub reason: HoldReason,
    /// Whether no other datanode has a good, readable replica.
    pub last: bool,
    /// The session that is writing the block, if any.
    pub session: Option<SessionId>,
    /// The description that the writing client gave of itself.
    pub client: Option<String>,
    /// The datanodes that had good replicas at their last contact, if no replica is readable.
    pub silent: Vec<NodeId>,
}

/// The reason why a block delays the decommissioning of a datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldReason {
    /// The block is being written.
    Written,
    /// The block is preallocated for a writer and does not belong to a file yet.
    Allocated,
    /// The block is being copied or is queued for copying.
    Waiting,
    /// Every host in service already has a replica.
    NoHost,
    /// The datanodes without a replica have too little free space.
    NoRoom,
    /// No replica is readable.
    NoSource,
}

impl HoldReason {
    /// Returns whether the condition resolves without intervention.
    pub const fn passes(self) -> bool {
        match self {
            Self::Waiting => true,
            Self::Written | Self::Allocated | Self::NoHost | Self::NoRoom | Self::NoSource => false,
        }
    }
}

impl HeldBlock {
    /// Returns a human-readable explanation of the delay and its remedy.
    pub fn why(&self) -> String {
        let mut text = match self.reason {
            HoldReason::Written => match self.session {
                Some(session) => {
                    let client = self.client.as_ref().map(|client| format!(" ({client})")).unwrap_or_default();
                    format!("being written by session {}{client}", session.get())
                }
                None => "its writer is lost; the file will be closed automatically".to_owned(),
            },
            HoldReason::Allocated => "allocated for a writer that has not committed it yet".to_owned(),
            HoldReason::Waiting => "to be copied".to_owned(),
            HoldReason::NoHost => {
                "every host in service has a copy: add a datanode, or lower its replication".to_owned()
            }
            HoldReason::NoRoom => {
                format!("no datanode without a copy has room for {}: add one, or free space", self.length.human())
            }
            HoldReason::NoSource => {
                let silent: Vec<String> = self.silent.iter().map(|node| node.get().to_string()).collect();
                match silent[..] {
                    [] => "no good copy is left".to_owned(),
                    _ => format!("it or its stripe cannot be read: bring back datanode {}", silent.join(" or ")),
                }
            }
        };
        if self.last {
            text.push_str("; the last good copy is here");
        }
        text
    }

    /// Returns the block id for display, with the path of its file if it has one.
    pub fn name(&self) -> String {
        match &self.path {
            Some(path) => format!("{path} ({})", self.block),
            None => self.block.to_string(),
        }
    }
}

/// The counters of a background task of the leader. [`BackgroundTask`] also has the pause state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StandingJob {
    /// The name of the task.
    pub name: String,
    /// The human-readable unit of the counters.
    pub unit: String,
    /// The number of units completed.
    pub done: u64,
    /// The number of failed attempts, which are retried.
    pub failed: u64,
    /// The number of units remaining.
    pub left: u64,
}

/// All jobs and background tasks of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Background {
    /// The retained jobs, oldest first.
    pub jobs: Vec<Job>,
    /// The background tasks; empty while there is no leader.
    pub standing: Vec<StandingJob>,
    /// The period that the counters of the tasks cover.
    pub standing_for: Duration,
}

/// A background task, which the leader runs continuously.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BackgroundTask {
    /// The name of the task.
    pub name: String,
    /// The human-readable unit of the counters.
    pub unit: String,
    /// The number of units completed.
    pub done: u64,
    /// The number of failed attempts, which are retried.
    pub failed: u64,
    /// The number of units remaining.
    pub left: u64,
    /// The details of the pause; `None` while the task runs.
    pub pause: Option<TaskPause>,
    /// A sample of the items that the task cannot process. For `lifecycle`, these are bucket names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<String>,
}

/// The start time and the operator of a pause of a background task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TaskPause {
    /// The time at which the task was paused.
    #[serde(serialize_with = "rfc3339")]
    pub since: Timestamp,
    /// The human-readable name of the operator.
    pub by: String,
}

fn rfc3339<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(time.nanos())))
}

/// An action on a job that has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobAction {
    /// Pauses the job.
    Pause,
    /// Resumes a paused job.
    Resume,
    /// Ends the job permanently. A datanode in decommissioning or maintenance returns to service.
    Cancel,
}

impl Admin {
    /// Returns the retained jobs, oldest first.
    ///
    /// Only the leader knows the progress of running jobs. Without a leader, another member's view is returned.
    pub async fn jobs(&self) -> Result<Vec<Job>, Error> {
        Ok(self.background().await?.jobs)
    }

    /// Returns the [`jobs`](Self::jobs) together with the leader's background tasks.
    pub async fn background(&self) -> Result<Background, Error> {
        self.jobs_reply().await.and_then(background).map_err(|fault| Error::new("list", "the jobs", fault))
    }

    /// Returns a job by its id.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if no retained job has this id.
    pub async fn job(&self, job: JobId) -> Result<Job, Error> {
        let found = self.jobs().await?.into_iter().find(|candidate| candidate.id == job);
        found.ok_or_else(|| {
            let message = format!("there is no {job}; see ashlar admin job ls");
            Error::new("show", job, Fault::refused(Code::NotFound, message))
        })
    }

    /// Returns the condition of the cluster that stops a job, such as safe mode, with the command that ends it.
    pub async fn job_blocker(&self, job: JobId) -> Result<Option<String>, Error> {
        let reply = self.jobs_reply().await.map_err(|fault| Error::new("show", job, fault))?;
        Ok(reply.jobs.iter().find(|candidate| candidate.id == job.get()).and_then(v1::Job::blocker).map(str::to_owned))
    }

    /// Pauses, resumes or cancels a job.
    pub async fn control_job(&self, job: JobId, action: JobAction) -> Result<(), Error> {
        let (action, verb) = match action {
            JobAction::Pause => (v1::JobAction::Pause, "pause"),
            JobAction::Resume => (v1::JobAction::Resume, "resume"),
            JobAction::Cancel => (v1::JobAction::Cancel, "cancel"),
        };
        self.control(job.get(), String::new(), action).await.map_err(|fault| Error::new(verb, job, fault))
    }

    /// Returns the period that the counters cover, and the background tasks.
    ///
    /// The counters start when the current leader takes over. The list is empty while there is no leader.
    pub async fn background_tasks(&self) -> Result<(Duration, Vec<BackgroundTask>), Error> {
        let reply = self.jobs_reply().await.map_err(|fault| Error::new("list", "the background tasks", fault))?;
        let tasks = reply.standing.into_iter().map(|wire| BackgroundTask {
            name: wire.name,
            unit: wire.unit,
            done: wire.done,
            failed: wire.failed,
            left: wire.left,
            blocked: wire.blocked,
            pause: wire
                .paused
                .then(|| TaskPause { since: Timestamp::from_nanos(wire.paused_since), by: wire.paused_by }),
        });
        Ok((Duration::from_millis(reply.standing_ms), tasks.collect()))
    }

    /// Pauses or resumes a background task. A pause persists across changes of leader.
    pub async fn pause_task(&self, name: &str, pause: bool) -> Result<(), Error> {
        let (action, verb) = if pause { (v1::JobAction::Pause, "pause") } else { (v1::JobAction::Resume, "resume") };
        self.control(0, name.to_owned(), action).await.map_err(|fault| Error::new(verb, name, fault))
    }

    async fn control(&self, job: u64, task: String, action: v1::JobAction) -> Result<(), Fault> {
        let request = v1::ControlJobRequest { job, action: action.into(), by: self.operator().to_owned(), task };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.control_job(request).await }
        });
        reply.await.map(drop)
    }

    async fn jobs_reply(&self) -> Result<v1::JobsReply, Fault> {
        let call = |mut member: v1::admin_client::AdminClient<_>| async move { member.jobs(v1::JobsRequest {}).await };
        Ok(self.call_leader_first(call).await?.into_inner())
    }
}

fn background(wire: v1::JobsReply) -> Result<Background, Fault> {
    let standing = wire
        .standing
        .into_iter()
        .map(|v1::StandingJob { name, unit, done, failed, left, .. }| StandingJob { name, unit, done, failed, left });
    Ok(Background {
        jobs: wire.jobs.into_iter().map(job).collect::<Result<_, _>>()?,
        standing: standing.collect(),
        standing_for: Duration::from_millis(wire.standing_ms),
    })
}

fn decode_held_block(wire: v1::HeldBlock) -> Result<HeldBlock, Fault> {
    let reason = match wire.reason() {
        v1::HoldReason::Written => HoldReason::Written,
        v1::HoldReason::Allocated => HoldReason::Allocated,
        v1::HoldReason::Waiting => HoldReason::Waiting,
        v1::HoldReason::NoHost => HoldReason::NoHost,
        v1::HoldReason::NoRoom => HoldReason::NoRoom,
        v1::HoldReason::NoSource => HoldReason::NoSource,
        v1::HoldReason::Unspecified => {
            return Err(protocol_fault("a block that delays a decommission has no reason code"));
        }
    };
    Ok(HeldBlock {
        block: proto::block_id(wire.block, "HeldBlock.block")?,
        path: (!wire.path.is_empty()).then(|| String::from_utf8_lossy(&wire.path).into_owned()),
        length: ByteSize::new(wire.length),
        reason,
        last: wire.last,
        session: (wire.session != 0).then(|| SessionId::new(wire.session)),
        client: (!wire.client.is_empty()).then_some(wire.client),
        silent: wire.silent.into_iter().map(NodeId::new).collect(),
    })
}

fn job(wire: v1::Job) -> Result<Job, Fault> {
    let state = match wire.state() {
        v1::JobState::Running => JobState::Running,
        v1::JobState::Paused => JobState::Paused,
        v1::JobState::Done => JobState::Done,
        v1::JobState::Failed => JobState::Failed,
        v1::JobState::Cancelled => JobState::Cancelled,
        v1::JobState::Unspecified => return Err(protocol_fault("a job has no state")),
    };
    let node = |node| (node != 0).then(|| NodeId::new(node));
    let plan = match wire.plan.ok_or_else(|| protocol_fault("a job is of an unknown kind"))? {
        v1::job::Plan::Balance(v1::BalancePlan { threshold_permille, bandwidth }) => {
            JobPlan::Balance { threshold_permille, bandwidth: ByteSize::new(bandwidth) }
        }
        v1::job::Plan::Decommission(node) => JobPlan::Decommission { node: NodeId::new(node) },
        v1::job::Plan::Maintenance(v1::MaintenancePlan { node, until }) => {
            JobPlan::Maintenance { node: NodeId::new(node), until: Timestamp::from_nanos(until) }
        }
        v1::job::Plan::Scrub(v1::ScrubPlan { node: id, pass }) => JobPlan::Scrub { node: node(id), pass },
    };
    Ok(Job {
        id: JobId::new(wire.id),
        plan,
        owner: wire.owner,
        reason: wire.reason,
        state,
        started: Timestamp::from_nanos(wire.started),
        changed: Timestamp::from_nanos(wire.changed),
        done: wire.done,
        total: wire.total,
        eta: wire.eta_ms.map(Duration::from_millis),
        note: wire.note,
        result: (!wire.result.is_empty()).then_some(wire.result),
        held: wire.held.into_iter().map(decode_held_block).collect::<Result<_, _>>()?,
        held_total: wire.held_total,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire() -> v1::Job {
        let plan = Some(v1::job::Plan::Scrub(v1::ScrubPlan { node: 0, pass: 7 }));
        v1::Job { id: 3, plan, state: v1::JobState::Running.into(), eta_ms: Some(1500), ..Default::default() }
    }

    #[test]
    fn held_block_explains_cause_and_remedy() {
        let wire = |reason: v1::HoldReason| v1::HeldBlock {
            block: Some(v1::BlockId { inode: 17, number: 2 }),
            path: b"/a/b".to_vec(),
            length: 1 << 20,
            reason: reason.into(),
            session: 5,
            client: "web".to_owned(),
            silent: vec![101, 103],
            ..Default::default()
        };
        let explain = |wire| decode_held_block(wire).expect("the message is valid").why();
        assert_eq!(explain(wire(v1::HoldReason::Written)), "being written by session 5 (web)");
        let lost = v1::HeldBlock { session: 0, client: String::new(), ..wire(v1::HoldReason::Written) };
        assert!(explain(lost).contains("its writer is lost"));
        assert!(explain(wire(v1::HoldReason::NoRoom)).contains("has room for 1.00MiB"));
        assert_eq!(
            explain(wire(v1::HoldReason::NoSource)),
            "it or its stripe cannot be read: bring back datanode 101 or 103"
        );
        let last = v1::HeldBlock { last: true, ..wire(v1::HoldReason::Waiting) };
        assert_eq!(explain(last), "to be copied; the last good copy is here");
        assert_eq!(
            decode_held_block(wire(v1::HoldReason::NoHost)).expect("the message is valid").name(),
            "/a/b (blk_17.2)"
        );
        assert!(
            decode_held_block(wire(v1::HoldReason::Unspecified)).is_err(),
            "an unknown enum value must be rejected"
        );
        assert!(decode_held_block(v1::HeldBlock { block: None, ..wire(v1::HoldReason::NoHost) }).is_err());
    }

    #[test]
    fn malformed_job_is_rejected() {
        let decoded = job(wire()).expect("the message is valid");
        assert_eq!((decoded.id, decoded.plan), (JobId::new(3), JobPlan::Scrub { node: None, pass: 7 }));
        assert_eq!((decoded.eta, decoded.result), (Some(Duration::from_millis(1500)), None));
        assert!(job(v1::Job { plan: None, ..wire() }).is_err());
        assert!(job(v1::Job { state: 0, ..wire() }).is_err());
        assert!(job(v1::Job { state: 99, ..wire() }).is_err(), "an unknown enum value must be rejected");
    }
}
