//! The context of a program: its random stream, its pace, and its records in the history.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::trace;
use virtual_os::Random;

use super::ClientHost;
use crate::history::{ChangeHandle, Effect, Grant, History, payload};
use crate::outcome::Oracle;
use crate::plan::{FileName, Habit, Program, Workload};

/// The length of the files that are written at random offsets. It is small, so that writers meet.
pub(super) const FILE_LENGTH: u64 = 160 << 10;
/// A client with a shorter timeout may give up during a failover.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Context {
    pub(super) host: Arc<ClientHost>,
    pub(super) history: &'static History,
    pub(super) random: Random,
    pub(super) file: FileName,
    program: &'static Program,
    rounds: u32,
}

impl Context {
    pub(super) fn new(host: Arc<ClientHost>, program: &'static Program) -> Self {
        let random = Random::new(program.seed.into(), "program");
        Self { history: &host.world.history, host, random, file: program.file_name(), program, rounds: 0 }
    }

    pub(super) fn name(&self) -> String {
        format!("client{}", self.host.index)
    }

    /// Returns whether an earlier program of this client relays the same file. A gateway has one stream of a file at a time.
    pub(super) fn is_second_relay(&self) -> bool {
        let mut programs = self.host.world.plan.programs.iter();
        let first = programs.find(|other| other.client == self.program.client && other.file_name() == self.file);
        self.file.workload == Workload::Relayed && !first.is_some_and(|first| std::ptr::eq(first, self.program))
    }

    /// Returns the pause before the next round, or `None` if the program must end.
    pub(super) fn next_round(&mut self) -> Option<Duration> {
        self.rounds += 1;
        // Rounds come in bursts, so that programs meet within milliseconds too.
        let pause = if self.random.one_in(2) { self.random.below(20) as u64 } else { 2 * self.program.pause };
        (self.rounds <= self.program.rounds && !self.host.world.is_ending())
            .then(|| self.random.around(Duration::from_millis(pause)))
    }

    /// Returns whether extending a file leaves the writes of others alone. Below the highest level, it writes a zero.
    pub(super) fn can_grow(&self) -> bool {
        self.host.world.plan.cluster.is_highest_level()
    }

    pub(super) const fn habit(&self) -> Option<Habit> {
        self.program.habit
    }

    pub(super) fn note_lease(&self) {
        self.host.leases.lock().push(self.file);
    }

    pub(super) fn forget_lease(&self) {
        let mut leases = self.host.leases.lock();
        let index = leases.iter().position(|&file| file == self.file).expect("the lease was noted");
        leases.swap_remove(index);
    }

    pub(super) fn finish(&self) {
        self.host.unfinished.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the length of a write: mostly short, and sometimes beyond a page, an inline file or a small block.
    pub(super) fn length(&mut self) -> u64 {
        let longest = self.random.choose(&[100, 100, 5000, 5000, 20_000, 100_000]);
        self.random.within(1..=longest)
    }

    pub(super) fn range(&mut self) -> Range<u64> {
        let length = self.length();
        let last_start = self.random.choose(&[2000, 20_000, FILE_LENGTH - length]);
        let start = self.random.within(0..=last_start);
        if self.random.one_in(4) {
            start / 4096 * 4096..(start + length).next_multiple_of(4096)
        } else {
            start..start + length
        }
    }

    /// Returns a record for a log, with its id. Half of all records are equal, so that content cannot identify a writer.
    pub(super) fn record(&mut self) -> (u32, Vec<u8>) {
        let (id, length) = if self.random.one_in(2) { (0, 16) } else { (self.history.new_id(), self.length()) };
        (id, payload::record(id, length as u32))
    }

    pub(super) fn begin(&self, effect: Effect, grant: Option<Grant>) -> ChangeHandle {
        self.begin_with_id(self.history.new_id(), effect, grant)
    }

    pub(super) fn begin_with_id(&self, id: u32, effect: Effect, grant: Option<Grant>) -> ChangeHandle {
        let incarnation = *self.host.incarnation.lock();
        let change = self.history.begin(id, self.file, effect, incarnation, grant);
        self.host.world.events.note_change();
        change
    }

    /// Reports a failed call, which ends the simulation unless a fault excuses it.
    pub(super) fn report(&self, error: impl Display) {
        trace!(file = %self.file, %error, "call fails");
        virtual_os::record("error");
        let world = self.host.world;
        if !world.is_rough.load(Ordering::Relaxed) && self.host.timeout() >= PATIENT_TIMEOUT {
            let message =
                format!("a call of {} on {} failed at {:.6?}: {error}", self.name(), self.file, virtual_os::now());
            world.fail(Oracle::Availability.failure(message));
        }
    }
}
