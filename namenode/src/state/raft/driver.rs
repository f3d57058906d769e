//! Feeds inputs to the core, and dispatches its outputs to the threads. [`super::shared_driver`] decides which thread does so.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{
    AppliedState, Core, CoreOutput, LogStore, Manifest, MembershipChange, Proposal, ReadPermit, StageProgress,
};
use crossbeam_channel::TryRecvError;
use namespace::command::{Command, Format, Request, SetLevel};
use nonpoison::Mutex;
use protobuf::Message as _;
use raft::eraftpb::Message;
use tokio::sync::watch;
use tracing::{info, warn};
use types::{ClusterId, ClusterLevel};

use super::apply::ApplyTask;
use super::log_task::{self, LogTask};
use super::snapshot::{SnapshotExports, SnapshotFetch};
use super::watchdog::DiskActivity;
use super::{
    ChangeCallback, ChangeFailure, EntryRequests, Leadership, Outbox, ProposalCallback, RaftError, RaftInput,
    RaftMemberConfig, ReadCallback,
};
use crate::clock::{ClockStanding, WallClock, boot_time, system_time};
use crate::member::progress::RaftProgress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::metrics::NamenodeMetrics;
use crate::queue::{Receiver, Sender};

/// The ratio of state size to retained log. A larger state keeps more log, because its snapshot costs more.
const STATE_PER_LOG: u64 = 20;
/// The interval at which changed addresses of members are recorded.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The thread that runs a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DrivingThread {
    Raft,
    /// It must never wait for itself.
    Log,
}

impl DrivingThread {
    /// Returns the maximum number of inputs that are handled before the core advances.
    const fn max_inputs(self) -> usize {
        match self {
            Self::Raft => 1024,
            // Each input may queue a task for the log, and the core adds a few.
            Self::Log => log_task::QUEUE_CAPACITY / 4,
        }
    }
}

/// The reason why a step has not reached its end.
#[derive(Debug)]
pub(super) enum StepInterruption {
    /// The next output waits for the log thread. The raft thread must run the next step, which continues with that output.
    NeedsRaftThread,
    Stopped,
    Failed(String),
}

pub(super) struct DriverChannels {
    pub(super) inputs: Receiver<RaftInput>,
    pub(super) log: Sender<LogTask>,
    pub(super) apply: Sender<ApplyTask>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) permit: Arc<Mutex<Option<ReadPermit>>>,
    pub(super) fetches: watch::Sender<Option<SnapshotFetch>>,
    pub(super) roster: Arc<Roster>,
    pub(super) disk: Arc<DiskActivity>,
    pub(super) quarantine: Quarantine,
    pub(super) wall_clock: Arc<WallClock>,
    pub(super) metrics: Arc<NamenodeMetrics>,
}

pub(super) struct RaftDriver {
    core: Core<ProposalCallback, ReadCallback>,
    channels: DriverChannels,
    progress: Arc<RaftProgress>,
    cluster: ClusterId,
    first_level: ClusterLevel,
    clock: BootClock,
    next_address_check: Duration,
    /// The applied index that the core was last given.
    applied: u64,
    /// The outputs that the log thread has left to the raft thread. Otherwise it is empty between steps, and keeps its allocation.
    outputs: Vec<CoreOutput<ProposalCallback, ReadCallback>>,
}

/// The clock of the core, which counts from the start of the driver.
struct BootClock {
    started: Duration,
}

impl BootClock {
    fn start() -> Self {
        Self { started: boot_time() }
    }

    fn now(&self) -> Duration {
        boot_time() - self.started
    }
}

impl RaftDriver {
    pub(super) fn new(
        config: &RaftMemberConfig,
        applied: &AppliedState,
        log: &Arc<dyn LogStore>,
        exports: Arc<SnapshotExports>,
        channels: DriverChannels,
        progress: Arc<RaftProgress>,
    ) -> Result<Self, RaftError> {
        let settings = consensus::CoreSettings {
            node: config.node,
            tick: config.tick,
            truncate_entries: config.truncate_entries,
            log_keep: config.log_keep,
            // The node id distinguishes the seeds of members that start at the same time.
            seed: system_time().nanos() ^ config.node << 48,
        };
        let core = Core::new(settings, Duration::ZERO, applied, log, exports)?;
        let cluster = config.cluster;
        let clock = BootClock::start();
        let outputs = Vec::new();
        Ok(Self {
            core,
            channels,
            progress,
            cluster,
            first_level: config.first_level,
            clock,
            next_address_check: ADDRESS_CHECK_INTERVAL,
            applied: 0,
            outputs,
        })
    }

    /// Handles the queued inputs, advances the core and dispatches its outputs. For the log thread, its queue must be empty.
    pub(super) fn step(&mut self, thread: DrivingThread) -> Result<(), StepInterruption> {
        if !self.outputs.is_empty() {
            self.dispatch_outputs(thread)?;
        }
        self.receive_inputs(thread.max_inputs())?;
        self.advance();
        if self.core.format_due() {
            self.format();
            self.advance();
        }
        self.dispatch_outputs(thread)?;
        self.publish_leadership();
        Ok(())
    }

    /// Refuses all pending requests. It must be called on the raft thread, after the last step.
    pub(super) fn stop(&mut self) {
        self.core.refuse_all();
        // This delivers the refusals. An error only means that another thread has stopped.
        let _ = self.dispatch_outputs(DrivingThread::Raft);
        self.publish_permit(None);
        self.channels.leadership.send_replace(Leadership::default());
    }

    /// Returns the time of the next step without an input. If the core waits for the apply thread, this requests a wake-up from it.
    pub(super) fn next_deadline(&self) -> Duration {
        if self.core.awaits_apply() {
            self.progress.wake_on_apply.swap(true, Ordering::AcqRel);
            if self.progress.applied.get() > self.applied {
                return Duration::ZERO;
            }
        }
        self.core.deadline()
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.now()
    }

    pub(super) const fn channels(&self) -> &DriverChannels {
        &self.channels
    }

    fn receive_inputs(&mut self, limit: usize) -> Result<(), StepInterruption> {
        for _ in 0..limit {
            let is_running = match self.channels.inputs.try_recv() {
                Ok(input) => self.handle_input(input),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => false,
            };
            if !is_running {
                return Err(StepInterruption::Stopped);
            }
        }
        Ok(())
    }

    fn handle_input(&mut self, input: RaftInput) -> bool {
        match input {
            RaftInput::Messages(messages) => {
                let now = self.clock.now();
                messages.iter().for_each(|bytes| self.receive_message(now, bytes));
            }
            RaftInput::Proposal(proposal) => self.core.submit(proposal),
            RaftInput::Read(callback) => self.core.read(callback),
            RaftInput::Unreachable(node) => self.core.unreachable(node),
            RaftInput::Fetched { index, term, complete } => self.core.fetched((index, term), complete),
            RaftInput::Status(callback) => callback(self.core.status()),
            // The caller may have timed out.
            RaftInput::Compare((term, index), result) => drop(result.send(self.core.contradicts(term, index))),
            RaftInput::Change(change, callback) => self.change(&change, callback),
            RaftInput::Truncate => {
                let roster = &self.channels.roster;
                self.core.truncate_now(self.stage_progress(), |node| roster.persisted(node));
            }
            RaftInput::EraseLog(index, erased) => return self.send_to_log(LogTask::Erase { index, erased }).is_ok(),
            RaftInput::Wake => {}
            RaftInput::Transfer(to) => self.core.transfer(self.clock.now(), to),
            RaftInput::Stop => return false,
        }
        true
    }

    fn receive_message(&mut self, now: Duration, bytes: &[u8]) {
        match Message::parse_from_bytes(bytes) {
            Ok(message) => self.core.step(now, message),
            Err(error) => warn!(%error, "cannot decode a raft message"),
        }
    }

    fn change(&mut self, change: &MembershipChange, callback: ChangeCallback) {
        let now = self.clock.now();
        let mut callback = Some(callback);
        let proposal_result = self.core.change(now, change, || {
            let callback = callback.take().expect("called once");
            Box::new(move |result| callback(result.map(drop).map_err(ChangeFailure::Lost)))
        });
        if let Some((callback, error)) = callback.zip(proposal_result.err()) {
            callback(Err(ChangeFailure::Refused(error)));
        }
    }

    fn stage_progress(&self) -> StageProgress {
        let progress = &self.progress;
        StageProgress {
            written: progress.written.get(),
            applied: progress.applied.get(),
            persisted: progress.persisted.get(),
            truncatable: progress.truncatable.get(),
            formatted: progress.formatted.load(Ordering::Acquire),
        }
    }

    fn advance(&mut self) {
        let stage_progress = self.stage_progress();
        self.applied = stage_progress.applied;
        let now = self.clock.now();
        let roster = &self.channels.roster;
        self.core.set_stalled(now, self.channels.disk.stalled());
        if now >= self.next_address_check {
            self.next_address_check = now + ADDRESS_CHECK_INTERVAL;
            self.core.record(now, roster.unrecorded());
        }
        self.core.raise_log_keep(self.progress.state_bytes.get() / STATE_PER_LOG);
        self.core.advance(now, stage_progress, |node| roster.persisted(node));
    }

    fn format(&mut self) {
        let cluster = self.cluster;
        // The user of this process owns the root directory, so that the cluster is usable without uid 0.
        let owner = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
        let commands: Vec<Command> =
            vec![Format { cluster, owner: Some(owner) }.into(), SetLevel { level: self.first_level }.into()];
        let time = self.channels.wall_clock.now();
        let requests = commands.into_iter().map(|command| Request {
            time,
            origin: None,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        });
        info!(%cluster, "formatting the namespace");
        for requests in EntryRequests::split(requests) {
            self.core.submit(Proposal { requests, ticket: Box::new(|_| {}) });
        }
    }

    /// Dispatches all outputs in order (invariant 4 of the core).
    fn dispatch_outputs(&mut self, thread: DrivingThread) -> Result<(), StepInterruption> {
        let mut outputs = std::mem::take(&mut self.outputs);
        loop {
            self.core.take_outputs(&mut outputs);
            if outputs.is_empty() {
                break;
            }
            if thread == DrivingThread::Log && outputs.iter().any(|output| matches!(output, CoreOutput::Install(_))) {
                self.outputs = outputs;
                return Err(StepInterruption::NeedsRaftThread);
            }
            for output in outputs.drain(..) {
                self.dispatch(output).map_err(StepInterruption::Failed)?;
            }
        }
        self.outputs = outputs;
        Ok(())
    }

    fn dispatch(&mut self, output: CoreOutput<ProposalCallback, ReadCallback>) -> Result<(), String> {
        match output {
            CoreOutput::Permit(permit) => self.publish_permit(permit),
            CoreOutput::Send(messages) => self.channels.outbox.send(messages),
            CoreOutput::Write(write) => self.send_to_log(LogTask::Write(write))?,
            CoreOutput::Truncate { index, term } => self.send_to_log(LogTask::Truncate { index, term })?,
            CoreOutput::Apply(entries) => self.send_to_apply(ApplyTask::Entries(entries))?,
            CoreOutput::Fetch { from, manifest } => {
                drop(self.channels.fetches.send_replace(Some(SnapshotFetch { from, manifest })))
            }
            CoreOutput::Install(manifest) => self.install(manifest)?,
            CoreOutput::Lost { last, acknowledged } => {
                let text = format!(
                    "its log ends at {last}, but it has acknowledged {acknowledged}: acknowledged entries are lost"
                );
                self.channels.quarantine.enter(&text);
                return Err(text);
            }
            CoreOutput::Truncatable(index) => self.progress.truncatable.raise(index),
            CoreOutput::Refused(callback, refusal) => callback(Err(refusal)),
            CoreOutput::Readable(callback, applied) => callback(Ok(applied)),
            CoreOutput::ReadRefused(callback, refusal) => callback(Err(refusal)),
        }
        Ok(())
    }

    fn send_to_log(&self, task: LogTask) -> Result<(), String> {
        self.channels.log.send(task).map_err(|_| "the log thread has ended".to_owned())
    }

    fn send_to_apply(&self, task: ApplyTask) -> Result<(), String> {
        self.channels.apply.send(task).map_err(|_| "the apply thread has ended".to_owned())
    }

    /// Waits for the log thread to become idle, then for the apply thread to install the snapshot.
    fn install(&mut self, manifest: Manifest) -> Result<(), String> {
        let (barrier_tx, barrier_rx) = crossbeam_channel::bounded(1);
        self.send_to_log(LogTask::Barrier(barrier_tx))?;
        barrier_rx.recv().map_err(|_| "the log thread has ended")?;
        let (installed, installed_rx) = crossbeam_channel::bounded(1);
        self.send_to_apply(ApplyTask::Install { manifest, installed })?;
        installed_rx.recv().map_err(|_| "the apply thread has ended")?;
        self.core.installed();
        Ok(())
    }

    /// Publishes a permit, with its expiry converted to the time since boot.
    fn publish_permit(&self, permit: Option<ReadPermit>) {
        *self.channels.permit.lock() =
            permit.map(|permit| ReadPermit { expiry: self.clock.started + permit.expiry, ..permit });
    }

    fn publish_leadership(&self) {
        let mut current = self.core.leadership();
        // Its first command would put a wrong time into the state.
        current.serving &= self.channels.wall_clock.standing() != ClockStanding::Starting;
        self.channels.leadership.send_if_modified(|published| {
            let has_changed = *published != current;
            if published.leader != current.leader {
                self.channels.metrics.leader_changes.inc();
            }
            *published = current;
            has_changed
        });
    }
}
