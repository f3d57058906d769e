//! A deterministic simulation of a namenode group in one thread.
//!
//! Each member consists of the [`consensus`] core, the queues of its threads, a log that may lose its unsynced tail in
//! a crash, and a state store that loses its unflushed part. Time is virtual and driven by an event queue.
//!
//! The network drops, duplicates, delays and reorders messages, and partitions in either direction. Members crash at
//! any write or sync, pause, and have slow disks and jumping wall clocks. Snapshot transfers are interrupted. Members
//! are added, removed, and lost with their disks. Clients run concurrent operations and retry them under the same
//! sequence number until they get a reply. All choices derive from the seed, so every run is reproducible.
//!
//! `oracle.rs` lists the invariants. At the end all faults stop. Within a bounded virtual time there must then be one
//! leader, equal states and a reply for every client, and the operations of a new client must succeed.

mod device;
mod exports;
mod feed;
mod member;
mod network;
mod operations;
mod oracle;
mod plan;
mod seeded_rng;
mod state;
mod world;

use std::cell::RefCell;
use std::io::Write as _;
use std::panic::{self, AssertUnwindSafe};

pub use feed::FIRST_FEED_SEED;
pub use world::RunStatistics;
use world::Simulation;

/// A run that broke an invariant, or panicked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub seed: u64,
    pub message: String,
}

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Installs a panic hook that records the message for the report instead of printing it. Call it once per process.
pub fn capture_panics() {
    panic::set_hook(Box::new(|info| {
        LAST_PANIC.with_borrow_mut(|last| *last = info.to_string());
    }));
}

/// Runs one seed and returns its statistics. With `verbose`, prints a trace.
///
/// # Errors
/// Returns the message of the failed assertion.
pub fn run(seed: u64, verbose: bool) -> Result<RunStatistics, Violation> {
    let run = panic::catch_unwind(AssertUnwindSafe(|| Simulation::new(seed, verbose).run()));
    run.map_err(|panic| {
        let hook_message = LAST_PANIC.with_borrow(Clone::clone);
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let message = if hook_message.is_empty() { text.unwrap_or_default() } else { hook_message };
        Violation { seed, message }
    })
}

/// Prints a line of the trace.
fn trace(line: &str) {
    // Ignore a closed pipe.
    let _ = writeln!(std::io::stdout(), "{line}");
}
