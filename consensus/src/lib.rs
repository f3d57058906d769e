//! The Raft core of a namenode: a state machine that takes events and returns actions as data.
//!
//! [`Core`] wraps the library's `RawNode`. It has no threads, clock, randomness or IO: the time is an argument,
//! election timeouts derive from a seed, the log is behind [`LogStore`], and every action is a [`CoreOutput`]. The
//! namenode drives it with three threads, and the simulator runs many cores in one thread.
//!
//! Invariants, cited by tests and comments:
//! 1. A follower or candidate sends a message only after everything that it acknowledges is durable.
//! 2. Only the leader proposes, and proposals are never forwarded. For a read, a follower requests only a read index
//!    from the leader, never the result.
//! 3. A proposal gets its reply from the entry with the same index *and* term. Otherwise its outcome is unknown.
//! 4. Outputs are performed in order. A log error stops the member.
//! 5. The log is truncated only up to the persisted index of this member, and only up to the persisted index of *every*
//!    member unless it exceeds the size that is retained for absent ones. Such a member gets a snapshot, and the log
//!    after the snapshot is retained during the fetch. The leader announces the truncation index.
//! 6. A read is served from a state that includes everything acknowledged before the read was submitted.
//! 7. The same inputs at the same times give the same outputs.
//! 8. Raft sees a snapshot only when all of it is on this member's disk.
//! 9. A log that contains a membership change also records that the previous change is committed. A member applies all
//!    known commits before it campaigns, so it counts votes by the latest configuration or its predecessor. The
//!    majorities of an older one might not intersect the current ones.
//! 10. A changed [`ReadPermit`] precedes all other outputs. It thus covers a commit before any member applies it, and
//!     is withdrawn before a message lets another member lead.

mod core;
mod entry_requests;
mod execute;
mod group;
mod lease;
mod log;
mod log_size;
mod logger;
mod manifest;
mod reads;
mod storage;
#[cfg(test)]
mod tests;
mod timeouts;
mod write;

pub use crate::core::{Core, CoreOutput, CoreSettings, CoreStartError, StageProgress};
pub use entry_requests::{ENTRY_REQUESTS, EntryRequests};
pub use execute::{Committed, ExecuteError, Executed, ProposalReplies, Waiter, execute, execute_watched};
pub use group::{ChangeError, Group, GroupMember, MembershipChange};
pub use lease::ReadPermit;
pub use log::{LogAppend, LogContents, LogError, LogStore};
pub use manifest::{AppliedState, Manifest, ManifestFile};
pub use storage::Snapshots;
pub use write::{LogWrite, LogWriteBatch};

/// The reason why a proposal or a read was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRefusal {
    /// This member is not the leader, or has lost its leadership; a proposal may still take effect. For a read, the
    /// member did not obtain or reach a read index in time.
    NotLeader,
    /// Too many proposals, or a conflicting operation, are in progress. The proposal has no effect.
    Busy,
    /// Another entry has replaced the proposal in the log, so its outcome is unknown.
    Unknown,
    /// The proposal requires a higher cluster level. It has no effect.
    NotFinalized,
}

/// Requests that are applied consecutively in one entry.
#[derive(Debug)]
pub struct Proposal<P> {
    pub requests: EntryRequests,
    /// Identifies the caller. It is returned with the committed entry or with a refusal.
    pub ticket: P,
}

/// This member's view of the current leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    pub term: u64,
    /// The id of the leader, or 0 if it is unknown.
    pub leader: u64,
    /// Whether this member is the leader, has applied an entry of its own term, and has a formatted namespace.
    pub serving: bool,
}

/// The Raft state of a member, for status reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub term: u64,
    pub leader: u64,
    pub commit: u64,
    /// The first index of the log. It exceeds `last` if the log is empty.
    pub first: u64,
    pub last: u64,
    /// Each member's id and matched index. The indexes are 0 unless this member is the leader.
    pub matched: Vec<(u64, u64)>,
    /// The group as of the last entry that was output to be applied.
    pub group: Group,
    /// The time for which this member has led with uncommitted entries, and without committing any.
    pub commit_wait: std::time::Duration,
}
