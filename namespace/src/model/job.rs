//! Jobs: background work that an operator started.

use minicbor::{Decode, Encode};
use types::{ByteSize, JobId, NodeId, Timestamp};

/// The kind and parameters of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum JobPlan {
    /// Moves replicas until the utilization of every volume is within the threshold of the cluster average.
    #[n(0)]
    Balance {
        /// The allowed deviation, in thousandths of a volume's capacity.
        #[n(0)]
        threshold_permille: u32,
        /// The maximum number of bytes per second that a datanode sends or receives.
        #[n(1)]
        bandwidth: ByteSize,
    },
    /// Drains a datanode so that it can leave the cluster.
    #[n(1)]
    Decommission {
        #[n(0)]
        node: NodeId,
    },
    /// Allows a datanode to be offline until the given time.
    #[n(2)]
    Maintenance {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        until: Timestamp,
    },
    /// Verifies every replica of one datanode, or of all datanodes if `node` is `None`.
    #[n(3)]
    Scrub {
        #[n(0)]
        node: Option<NodeId>,
        #[n(1)]
        pass: u64,
    },
    /// Checks the parity of all stripes. Needs level 3.
    #[n(4)]
    ScrubStripes,
}

impl JobPlan {
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Balance { .. } => "balance",
            Self::Decommission { .. } => "decommission",
            Self::Maintenance { .. } => "maintenance",
            Self::Scrub { .. } | Self::ScrubStripes => "scrub",
        }
    }

    /// Returns whether the two jobs must not be active at the same time (invariant 2 of module `jobs`).
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Balance { .. }, Self::Balance { .. }) | (Self::ScrubStripes, Self::ScrubStripes) => true,
            (Self::Scrub { node, .. }, Self::Scrub { node: other, .. }) => {
                node.is_none() || other.is_none() || node == other
            }
            (
                Self::Decommission { node } | Self::Maintenance { node, .. },
                Self::Decommission { node: other } | Self::Maintenance { node: other, .. },
            ) => node == other,
            (
                Self::Balance { .. }
                | Self::Scrub { .. }
                | Self::ScrubStripes
                | Self::Decommission { .. }
                | Self::Maintenance { .. },
                _,
            ) => false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum JobState {
    #[n(0)]
    Running,
    #[n(1)]
    Paused,
    #[n(2)]
    Done,
    #[n(3)]
    Failed,
    #[n(4)]
    Cancelled,
}

impl JobState {
    pub const fn has_ended(self) -> bool {
        match self {
            Self::Running | Self::Paused => false,
            Self::Done | Self::Failed | Self::Cancelled => true,
        }
    }
}

/// The stored state of a job.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JobRow {
    #[n(0)]
    pub plan: JobPlan,
    /// The display name of the operator who started the job.
    #[n(1)]
    pub owner: String,
    /// The reason that the operator gave.
    #[n(2)]
    pub reason: String,
    #[n(3)]
    pub state: JobState,
    #[n(4)]
    pub started: Timestamp,
    /// The time of the last state change.
    #[n(5)]
    pub changed: Timestamp,
    /// The last recorded progress out of `total`, in bytes or blocks depending on the kind of job.
    #[n(6)]
    pub done: u64,
    #[n(7)]
    pub total: u64,
    /// A description of the outcome, once the job has ended.
    #[n(8)]
    pub result: Option<String>,
    /// The idempotency token: a retry with the same token returns the same job. Zero means no token.
    #[n(9)]
    pub token: u64,
}

/// An operation on a job.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum JobOrder {
    /// Starts a balance or a scrub. Decommission and maintenance jobs are started by `SetService`.
    #[n(0)]
    Start {
        #[n(0)]
        plan: JobPlan,
        #[n(1)]
        owner: String,
        #[n(2)]
        reason: String,
        #[n(3)]
        token: u64,
    },
    #[n(1)]
    Pause {
        #[n(0)]
        job: JobId,
        /// `true` to pause the job, `false` to resume it.
        #[n(1)]
        pause: bool,
    },
    /// Ends the job permanently. A datanode that was decommissioning or in maintenance returns to service.
    #[n(2)]
    Cancel {
        #[n(0)]
        job: JobId,
        /// The display name of the operator.
        #[n(1)]
        by: String,
    },
    /// Records progress. Issued by the leader.
    #[n(3)]
    Advance {
        #[n(0)]
        job: JobId,
        #[n(1)]
        done: u64,
        #[n(2)]
        total: u64,
    },
    /// Records that the job has completed or failed. Issued by the leader.
    #[n(4)]
    End {
        #[n(0)]
        job: JobId,
        #[n(1)]
        failed: bool,
        #[n(2)]
        result: String,
        /// The final progress out of `total`.
        #[n(3)]
        done: u64,
        #[n(4)]
        total: u64,
    },
}

/// A job with its id.
pub type JobEntry = (JobId, JobRow);
