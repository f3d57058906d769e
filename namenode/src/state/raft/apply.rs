//! The apply thread, which executes committed requests against the state, and the flush thread, which persists the
//! state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use consensus::{AppliedState, Committed, LogStore, Manifest};
use crossbeam_channel::{Receiver as SignalReceiver, RecvTimeoutError, Sender as SignalSender};
use namespace::Effect;
use namespace::class::ClassTable;
use namespace::named_key::NamedKeyTable;
use namespace::overlay::Overlay;
use tracing::{debug, info};

use super::snapshot::{self, MemberDirectory};
use super::watchdog::DiskActivity;
use super::{ProposalCallback, ProposalResults, RaftInput, StateObserver};
use crate::member::failure::FailureReporter;
use crate::member::progress::RaftProgress;
use crate::metrics::NamenodeMetrics;
use crate::queue::{Receiver, Sender};
use crate::state::store::{RowCache, StateStore};

/// The capacity of the apply queue. When it is full, the raft thread blocks.
pub(super) const QUEUE_CAPACITY: usize = 1024;
/// The number of rows that the apply thread caches.
pub(super) const CACHED_ROWS: usize = 4096;
/// The bytes of entries at which a batch of the store is closed.
const BATCH_BYTES: usize = 4 << 20;

pub(super) enum ApplyTask {
    Entries(Vec<Committed<ProposalCallback>>),
    /// Installs the staged snapshot and then signals `installed`. The log is not written meanwhile.
    Install {
        manifest: Manifest,
        installed: SignalSender<()>,
    },
}

/// Requests a flush of the state after a given number of applied log bytes.
pub(super) struct FlushTrigger {
    requests: SignalSender<()>,
    threshold: u64,
    unflushed_bytes: u64,
}

impl FlushTrigger {
    pub(super) const fn new(requests: SignalSender<()>, threshold: u64) -> Self {
        Self { requests, threshold, unflushed_bytes: 0 }
    }

    fn applied(&mut self, bytes: u64) {
        self.unflushed_bytes += bytes;
        if self.unflushed_bytes >= self.threshold {
            self.unflushed_bytes = 0;
            // If the channel is full, a flush is already requested.
            let _ = self.requests.try_send(());
        }
    }
}

pub(super) struct Applier {
    pub(super) tasks: Receiver<ApplyTask>,
    pub(super) store: RowCache<Arc<StateStore>>,
    pub(super) progress: Arc<RaftProgress>,
    pub(super) metrics: Arc<NamenodeMetrics>,
    pub(super) wake: Sender<RaftInput>,
    pub(super) flush: FlushTrigger,
    pub(super) state: AppliedState,
    pub(super) observer: Box<dyn StateObserver>,
    pub(super) member_dir: MemberDirectory,
    pub(super) log: Arc<dyn LogStore>,
    pub(super) disk: Arc<DiskActivity>,
    pub(super) failures: FailureReporter,
}

impl Applier {
    pub(super) fn run(mut self) -> Result<(), String> {
        let mut next = None;
        while let Some(task) = next.take().or_else(|| self.tasks.recv().ok()) {
            let mut entries = match task {
                ApplyTask::Entries(entries) => entries,
                ApplyTask::Install { manifest, installed } => {
                    self.install(&manifest)?;
                    // The raft thread may have ended.
                    let _ = installed.send(());
                    continue;
                }
            };
            let mut bytes = total_bytes(&entries);
            while bytes < BATCH_BYTES
                && let Ok(task) = self.tasks.try_recv()
            {
                match task {
                    ApplyTask::Entries(next_entries) => {
                        bytes += total_bytes(&next_entries);
                        entries.extend(next_entries);
                    }
                    install @ ApplyTask::Install { .. } => {
                        next = Some(install);
                        break;
                    }
                }
            }
            self.apply(entries)?;
            self.flush.applied(bytes as u64);
        }
        Ok(())
    }

    /// Applies entries as one batch of the store, then runs their callbacks.
    fn apply(&mut self, entries: Vec<Committed<ProposalCallback>>) -> Result<(), String> {
        // Only this thread changes the store, and only after the batch.
        let mut overlay = Overlay::new(&self.store);
        // A watch that starts after this point gets its reply after this batch, which is already committed, so its
        // client reads these changes.
        let has_watches = self.observer.is_watched();
        let observer = &self.observer;
        let mut watched_changes = Vec::new();
        let mut request_times = vec![Instant::now()];
        let execution =
            consensus::execute_watched(&mut overlay, &mut self.state, entries, |before, request, writes| {
                request_times.push(Instant::now());
                if has_watches {
                    let changes =
                        namespace::changes::changes(before, &request.command, writes, |inode| observer.watches(inode))?;
                    if !changes.is_empty() {
                        watched_changes.push((request.origin.map(|origin| origin.session), changes));
                    }
                }
                Ok(())
            });
        let execution = execution.map_err(|error| error.to_string())?;
        let writes = overlay.into_writes();
        // Load the classes before the rows are visible, so that no reader finds a class without a name.
        if let Some(classes) = ClassTable::written_by(&writes).map_err(|error| error.to_string())? {
            self.observer.classes_changed(classes);
        }
        self.observer.storing(&writes).map_err(|error| error.to_string())?;
        let write = self.disk.state.begin();
        if let Err(error) = self.store.commit(&writes, &self.state) {
            self.failures.abort("apply thread", error);
        }
        drop(write);
        self.progress.counters.commands.inc_by(execution.commands);
        if execution.formatted {
            self.progress.formatted.store(true, Ordering::Release);
        }
        self.progress.level.raise(self.state.level);
        *self.progress.applied_entry.lock() = (self.state.term, self.state.index);
        self.progress.applied.raise(self.state.index);
        for (session, changes) in watched_changes {
            self.observer.changed(session, changes);
        }
        if execution.regrouped {
            self.observer.membership_changed(&self.state.group);
        }
        if execution.nodes_changed {
            let nodes = namespace::query::nodes(&self.store).map_err(|error| error.to_string())?;
            let keyed_nodes = namespace::query::keyed_nodes(&self.store).map_err(|error| error.to_string())?;
            let draining_volumes =
                namespace::query::draining_volumes(&self.store).map_err(|error| error.to_string())?;
            self.observer.nodes_changed(nodes, keyed_nodes, draining_volumes);
        }
        if execution.keys_changed {
            let keys = namespace::query::token_keys(&self.store).map_err(|error| error.to_string())?;
            self.observer.keys_changed(keys);
        }
        let counts = Vec::from_iter(execution.replies.iter().map(|replies| replies.outcomes.len()));
        let costs = proposal_costs(&request_times, &counts, Instant::now());
        for (consensus::ProposalReplies { ticket, outcomes }, cost) in execution.replies.into_iter().zip(costs) {
            for outcome in &outcomes {
                // A writer may be waiting for a copy that a former leader had planned. An audit would find it only after hours.
                if let Err(namespace::Error::NotEnoughReplicas { block, .. }) = outcome {
                    self.observer.under_replicated(*block);
                }
            }
            ticket(Ok(ProposalResults { applied: self.state.index, outcomes, cost }));
        }
        self.notify_effects(execution.effects);
        self.observer.stored(&writes).map_err(|error| error.to_string())?;
        if self.progress.wake_on_apply.swap(false, Ordering::AcqRel) {
            // If the inbox is full, the raft thread is awake anyway.
            let _ = self.wake.try_send(RaftInput::Wake);
        }
        Ok(())
    }

    /// Replaces the state with the staged snapshot, and reloads everything derived from it.
    fn install(&mut self, manifest: &Manifest) -> Result<(), String> {
        let result = self.store.replace(|| -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
            Ok(snapshot::install(&self.member_dir, manifest, &*self.log)?)
        });
        if let Err(error) = result {
            self.failures.abort("apply thread", error);
        }
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let applied = self.store.applied().map_err(|error| text(&error))?;
        if applied.as_ref() != Some(&manifest.applied()) {
            return Err(format!("the installed state is at {applied:?}, expected {:?}", manifest.at()));
        }
        self.state = manifest.applied();
        self.flush.unflushed_bytes = 0;
        let cluster = namespace::query::cluster(&self.store).map_err(|error| text(&error))?;
        let nodes = namespace::query::nodes(&self.store).map_err(|error| text(&error))?;
        let keyed_nodes = namespace::query::keyed_nodes(&self.store).map_err(|error| text(&error))?;
        let draining_volumes = namespace::query::draining_volumes(&self.store).map_err(|error| text(&error))?;
        let keys = namespace::query::token_keys(&self.store).map_err(|error| text(&error))?;
        self.observer.classes_changed(ClassTable::load(&self.store).map_err(|error| text(&error))?);
        self.observer.snapshot_installed(NamedKeyTable::load(&self.store).map_err(|error| text(&error))?);
        self.progress.formatted.store(cluster.is_some(), Ordering::Release);
        self.progress.level.raise(self.state.level);
        self.progress.persisted.raise(self.state.index);
        self.progress.applied.raise(self.state.index);
        self.observer.nodes_changed(nodes, keyed_nodes, draining_volumes);
        self.observer.keys_changed(keys);
        self.observer.membership_changed(&self.state.group);
        self.metrics.installed_snapshots.inc();
        info!(index = self.state.index, "snapshot installed");
        Ok(())
    }

    fn notify_effects(&mut self, effects: Vec<Effect>) {
        let mut garbage = false;
        for effect in effects {
            match effect {
                Effect::GarbageAdded => garbage = true,
                Effect::ReplicationShort(block) => self.observer.under_replicated(block),
                // The leader polls for due deletions.
                Effect::ReplicasToDelete(_) => {}
                Effect::LocksReleased(inode) => self.observer.locks_released(inode),
            }
        }
        if garbage {
            self.observer.garbage_added();
        }
    }
}

/// Divides the time of a batch among its proposals, which have `counts` requests. `times` has the start of the batch, and the end of each
/// request. The write of the batch is divided in the same proportions.
fn proposal_costs(times: &[Instant], counts: &[usize], end: Instant) -> Vec<Duration> {
    let executing = times[times.len() - 1] - times[0];
    let scale = if executing.is_zero() { 1.0 } else { (end - times[0]).div_duration_f64(executing) };
    // The requests that no proposal of this member waits for are those of an earlier leader, and come first.
    let mut position = times.len() - 1 - counts.iter().sum::<usize>();
    let cost = |count: &usize| {
        position += count;
        (times[position] - times[position - count]).mul_f64(scale)
    };
    counts.iter().map(cost).collect()
}

fn total_bytes(entries: &[Committed<ProposalCallback>]) -> usize {
    entries.iter().map(|committed| committed.entry.data.len()).sum()
}

pub(super) struct Flusher {
    pub(super) requests: SignalReceiver<()>,
    pub(super) store: Arc<StateStore>,
    pub(super) progress: Arc<RaftProgress>,
    pub(super) interval: Duration,
    pub(super) failures: FailureReporter,
}

impl Flusher {
    /// Flushes on request, at every interval, and once more after the apply thread has stopped.
    pub(super) fn run(self) -> Result<(), String> {
        loop {
            let is_disconnected = match self.requests.recv_timeout(self.interval) {
                Ok(()) | Err(RecvTimeoutError::Timeout) => false,
                Err(RecvTimeoutError::Disconnected) => true,
            };
            self.flush();
            if is_disconnected {
                return Ok(());
            }
        }
    }

    fn flush(&self) {
        if self.progress.applied.get() == self.progress.persisted.get() {
            return;
        }
        match self.store.flush().and_then(|()| self.store.persisted()) {
            Ok(index) => {
                debug!(index, "state flushed to disk");
                self.progress.state_bytes.raise(self.store.bytes_on_disk());
                self.progress.persisted.raise(index);
            }
            Err(error) => self.failures.abort("flush thread", error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposal_costs_its_requests_and_its_part_of_the_write() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let costs = proposal_costs(&[0, 2, 3, 4, 10].map(at), &[2, 0, 1], at(20));
        assert_eq!(costs, [4, 0, 12].map(Duration::from_secs));
        assert_eq!(proposal_costs(&[start], &[0], at(1)), [Duration::ZERO]);
    }
}
