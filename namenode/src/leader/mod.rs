//! The background work of the leader. Each task keeps a part of the cluster in order: it ends silent sessions, recovers files
//! whose writers are lost, empties the trash, frees what was removed, copies replicas that are missing, and carries out the jobs
//! that operators started.
//!
//! 1. Tasks run only while this member leads, and start from nothing in each term: whatever is lost with a leader is found
//!    again from the state.
//! 2. Every change is a proposal, and a change that is proposed twice does no harm.
//! 3. No replica is deleted or given up at the beginning of a term (`delete_holdoff`).
//! 4. A session is silent once it has been silent for its whole time-out *with this leader*, not counting pauses of its process.
//! 5. A replica is damaged when its own datanode reports it: what others cannot use may have been damaged on its way to them.
//! 6. Every step that gives up redundancy carries the outages, and `apply` refuses it if it would lower a margin.

mod brake;
mod candidates;
mod context;
mod counters;
mod events;
mod grace;
mod inventories;
mod job_progress;
mod observer;
mod orders;
mod recalls;
mod redundancy;
mod restore_status;
mod session;
mod status;
mod stripe_status;
mod successions;
mod tasks;

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::view::ViewError;
use nonpoison::RwLock;
use tracing::{debug, info};

use crate::queue::Receiver;

pub(crate) use context::Context;
pub(crate) use counters::{TaskCount, unit};
pub(crate) use events::{Event, channel, forward_leadership};
pub(crate) use grace::{Waiting, time};
pub(crate) use observer::ApplyObserver;
pub(crate) use orders::{CopyBudget, Verified};
pub(crate) use status::LeaderStatus;
pub(crate) use tasks::Lane;
pub(crate) use tasks::balance::MovePlanner;

use events::Events;
use tasks::{NamedTask, Next};

/// How long the thread waits for an event when no task has work left.
const PAUSE: Duration = Duration::from_millis(100);
/// A step that takes longer is logged. It delays the other tasks of its lane.
const SLOW_STEP: Duration = Duration::from_millis(100);

/// A thread that runs the tasks of one lane.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) lane: Lane,
    pub(crate) events: Receiver<Event>,
    pub(crate) context: Context,
    /// Shared by the lanes. Each round holds the read lock, so no task of an old term changes the status of a new one.
    pub(crate) tenure: Arc<RwLock<Tenure>>,
}

/// The period to which the leader's status belongs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tenure {
    /// `None` while this member does not lead.
    term: Option<u64>,
    /// Counts the changes, of which one lane may miss some.
    number: u64,
}

impl Leader {
    /// Runs until it is stopped.
    pub(crate) fn run(mut self) -> Result<(), String> {
        let shared = self.tenure.clone();
        let mut known = Tenure::default();
        let mut tasks = Vec::new();
        // A member that does not lead sleeps until `Event::LeadershipChanged`.
        let mut pause = None;
        while let Some(mut events) = Events::gather(&self.events, pause) {
            self.follow_leadership();
            let tenure = shared.read();
            if *tenure != known {
                known = *tenure;
                tasks = known.term.map(|_| self.lane.tasks(Instant::now(), &self.context.settings)).unwrap_or_default();
            }
            pause = None;
            if known.term.is_some() {
                let is_busy = self.round(&mut tasks, &mut events).map_err(|error| error.to_string())?;
                pause = Some(if is_busy && !self.context.safe_mode { Duration::ZERO } else { PAUSE });
            }
        }
        Ok(())
    }

    /// Resets the status if leadership has changed, and the other lane has not done so.
    fn follow_leadership(&self) {
        let current_term = || Some(self.context.raft.leadership()).filter(|raft| raft.serving).map(|raft| raft.term);
        if self.tenure.read().term == current_term() {
            return;
        }
        let mut tenure = self.tenure.write();
        let term = current_term();
        if tenure.term == term {
            return;
        }
        *tenure = Tenure { term, number: tenure.number + 1 };
        match term {
            Some(term) => {
                info!(term, "became leader; starting background tasks");
                self.context.begin_term();
            }
            None => self.context.status.clear(),
        }
    }

    /// Returns whether a task has more work at once.
    fn round(&mut self, tasks: &mut [NamedTask], events: &mut Events) -> Result<bool, ViewError> {
        let started = Instant::now();
        self.context.begin_round()?;
        let metrics = &self.context.metrics.leader;
        let mut is_busy = false;
        for (name, task) in tasks {
            if !self.context.is_held(task.kind()) || task.runs_while_held() {
                let step_started = Instant::now();
                is_busy |= task.step(&self.context, events)? == Next::Now;
                let took = step_started.elapsed();
                metrics.add_step(name, took);
                if took > SLOW_STEP {
                    debug!(task = name, ?took, "slow step of a background task");
                }
            }
        }
        metrics.add_round(self.lane.name(), started.elapsed());
        Ok(is_busy)
    }
}
