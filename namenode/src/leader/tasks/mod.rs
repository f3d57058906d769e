//! The tasks, one file each, in the order in which they run.

pub(super) mod balance;
mod calls;
mod coding;
pub(super) mod compaction;
mod delegations;
mod deletion;
mod garbage;
mod indexing;
mod inventory;
pub(super) mod jobs;
mod lifecycle;
mod node_keys;
mod reconciliation;
pub(super) mod recovery;
pub(super) mod repair;
mod replicas;
mod sealing;
mod sessions;
mod snapshots;
mod stripe_scrub;
mod token_keys;
mod trash;
mod ttl;
mod uploads;

use std::time::{Duration, Instant};

use namespace::background_task::BackgroundTask;
use namespace::view::ViewError;

use super::context::Context;
use super::events::Events;
use crate::settings::Settings;

/// Between two looks at what changes by the passing of time alone.
const LOOK: Duration = Duration::from_secs(1);

/// A task that waits for a proposal for each item takes no further item in a step after this time.
const STEP_TIME: Duration = Duration::from_millis(20);

/// Background work of the leader. It begins with a term and is dropped with it.
pub(super) trait Task {
    /// Under which name operators see and pause it. None: it always runs and is not listed.
    fn kind(&self) -> Option<BackgroundTask> {
        None
    }

    /// Whether it also runs in safe mode and while it is paused. Such a task sees itself to what it may change then.
    fn runs_while_held(&self) -> bool {
        false
    }

    /// Does a bounded part of the work. An error means that the state cannot be read, and ends the namenode.
    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError>;
}

/// When a task wants its next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// At once: there is work that waits for nobody.
    Now,
    /// With the next event, or after a pause.
    Wait,
}

impl Next {
    const fn now_if(busy: bool) -> Self {
        if busy { Self::Now } else { Self::Wait }
    }
}

/// Is due at intervals.
#[derive(Debug, Clone, Copy)]
struct Timer(Instant);

impl Timer {
    /// Whether it is due now; then it is due again after `interval`.
    fn is_due(&mut self, interval: Duration) -> bool {
        let now = Instant::now();
        let due = now >= self.0;
        if due {
            self.0 = now + interval;
        }
        due
    }
}

/// A task with its name in the metrics.
pub(super) type NamedTask = (&'static str, Box<dyn Task>);

/// A group of tasks that share a thread.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Lane {
    /// The tasks for which clients wait. None of them scans blocks or files.
    Urgent,
    Bulk,
}

impl Lane {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Urgent => "urgent",
            Self::Bulk => "bulk",
        }
    }

    /// Returns the tasks of a term that begins `now`.
    pub(super) fn tasks(self, now: Instant, settings: &Settings) -> Vec<NamedTask> {
        let look = Timer(now);
        match self {
            Self::Urgent => vec![
                ("reports", Box::new(replicas::ReplicaReports)),
                ("node_keys", Box::new(node_keys::NodeKeys { look, is_done: false })),
                ("token_keys", Box::new(token_keys::TokenKeys { look })),
                ("sessions", Box::new(sessions::Sessions { look })),
                ("delegations", Box::new(delegations::Delegations::default())),
                ("recovery", Box::new(recovery::Recovery::new(now))),
            ],
            Self::Bulk => vec![
                ("reports", Box::new(replicas::ReplicaReports)),
                ("reconciliation", Box::new(reconciliation::Reconciliation::default())),
                ("calls", Box::new(calls::CallExpiry::new(look))),
                ("uploads", Box::new(uploads::Uploads::new(now))),
                ("deletion", Box::new(deletion::Deletion::new(now))),
                ("compaction", Box::new(compaction::Compaction::new(now, settings.compaction.compaction_interval))),
                ("coding", Box::new(coding::Coding::new(now + settings.coding.coding_interval))),
                ("ttl", Box::new(ttl::Ttl::new(now))),
                ("lifecycle", Box::new(lifecycle::Lifecycle::new(now))),
                ("sealing", Box::new(sealing::Sealing::new(look))),
                ("snapshots", Box::new(snapshots::SnapshotSchedules::new(look))),
                ("trash", Box::new(trash::Trash { look, pending: false })),
                ("garbage", Box::new(garbage::Garbage { look, pending: true })),
                ("indexing", Box::new(indexing::Indexing::default())),
                ("jobs", Box::new(jobs::Jobs::new(now))),
                ("inventory", Box::new(inventory::Inventory::new(now, settings.repair.digest_interval))),
                ("repair", Box::new(repair::Repair::new(now))),
            ],
        }
    }
}
