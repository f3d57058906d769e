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

use std::time::{Duration, Instant};

use namespace::view::ViewError;
use tracing::info;

use crate::queue::Receiver;

pub(crate) use context::Context;
pub(crate) use counters::{TaskCount, unit};
pub(crate) use events::{Event, channel, forward_leadership};
pub(crate) use grace::{Waiting, time};
pub(crate) use observer::ApplyObserver;
pub(crate) use orders::{CopyBudget, Verified};
pub(crate) use status::LeaderStatus;
pub(crate) use tasks::balance::{plan_page, weigh_page};

use events::Events;
use tasks::{Next, Task};

/// How long the thread waits for an event when no task has work left.
const PAUSE: Duration = Duration::from_millis(100);

/// The thread that runs the tasks.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) events: Receiver<Event>,
    pub(crate) context: Context,
}

/// The tasks of one term.
struct Term {
    number: u64,
    tasks: Vec<Box<dyn Task>>,
    busy: bool,
}

impl Leader {
    /// Runs until it is stopped.
    pub(crate) fn run(mut self) -> Result<(), String> {
        let mut term: Option<Term> = None;
        loop {
            // A member that does not lead sleeps until `Event::LeadershipChanged`.
            let pause =
                term.as_ref().map(|term| if term.busy && !self.context.safe_mode { Duration::ZERO } else { PAUSE });
            let Some(mut events) = Events::gather(&self.events, pause) else { return Ok(()) };
            let leadership = self.context.raft.leadership();
            if !leadership.serving {
                if term.take().is_some() {
                    self.context.status.clear();
                }
                continue;
            }
            let term = match &mut term {
                Some(term) if term.number == leadership.term => term,
                other => other.insert(self.begin(leadership.term)),
            };
            self.round(term, &mut events).map_err(|error| error.to_string())?;
        }
    }

    fn begin(&mut self, number: u64) -> Term {
        info!(term = number, "became leader; starting background tasks");
        self.context.begin_term();
        Term { number, tasks: tasks::all(Instant::now(), &self.context.settings), busy: true }
    }

    fn round(&mut self, term: &mut Term, events: &mut Events) -> Result<(), ViewError> {
        self.context.begin_round()?;
        term.busy = false;
        for task in &mut term.tasks {
            if !self.context.is_held(task.kind()) || task.runs_while_held() {
                term.busy |= task.step(&self.context, events)? == Next::Now;
            }
        }
        Ok(())
    }
}
