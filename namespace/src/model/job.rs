//! Jobs: background work that an operator started.

use minicbor::{Decode, Encode};
use types::{ByteSize, JobId, NodeId, Timestamp};

/// What is to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum JobPlan {
    /// Move replicas until no volume is fuller or emptier than all together by more than the threshold.
    #[n(0)]
    Balance {
        /// Parts of a thousand of what a volume can hold.
        #[n(0)]
        threshold_permille: u32,
        /// What a datanode may take in, or give away, in a second.
        #[n(1)]
        bandwidth: ByteSize,
    },
    /// Have a datanode leave.
    #[n(1)]
    Decommission {
        #[n(0)]
        node: NodeId,
    },
    /// A datanode may be away until then.
    #[n(2)]
    Maintenance {
        #[n(0)]
        node: NodeId,
        #[n(1)]
        until: Timestamp,
    },
    /// Read and check every replica of a datanode, or of all.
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

    /// Invariant 2.
    pub(crate) fn is_in_the_way_of(&self, other: &Self) -> bool {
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

/// A job.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JobRow {
    #[n(0)]
    pub plan: JobPlan,
    /// Who asked for it, for people.
    #[n(1)]
    pub owner: String,
    /// Why, for people.
    #[n(2)]
    pub reason: String,
    #[n(3)]
    pub state: JobState,
    #[n(4)]
    pub started: Timestamp,
    /// When the state became what it is.
    #[n(5)]
    pub changed: Timestamp,
    /// So much is done of so much, as it was written down last. In bytes or blocks, as the kind has it.
    #[n(6)]
    pub done: u64,
    #[n(7)]
    pub total: u64,
    /// How it ended.
    #[n(8)]
    pub result: Option<String>,
    /// Chosen by who asked: asked again with the same, the same job is answered. Zero: none.
    #[n(9)]
    pub token: u64,
}

/// What is asked of jobs.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum JobOrder {
    /// Begins a balance or a pass of the scrubber. The jobs of datanodes that leave begin with `SetService`.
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
        /// Or go on.
        #[n(1)]
        pause: bool,
    },
    /// Ends it for good. A datanode that was to leave, or to be away, is in service again.
    #[n(2)]
    Cancel {
        #[n(0)]
        job: JobId,
        /// Who says so, for people.
        #[n(1)]
        by: String,
    },
    /// The leader's: writes down how far it is.
    #[n(3)]
    Advance {
        #[n(0)]
        job: JobId,
        #[n(1)]
        done: u64,
        #[n(2)]
        total: u64,
    },
    /// The leader's: it is done, or cannot be.
    #[n(4)]
    End {
        #[n(0)]
        job: JobId,
        #[n(1)]
        failed: bool,
        #[n(2)]
        result: String,
        /// Of `total`, which it has by then.
        #[n(3)]
        done: u64,
        #[n(4)]
        total: u64,
    },
}

/// A job with its number.
pub type Numbered = (JobId, JobRow);
