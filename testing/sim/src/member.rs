//! A simulated member: its disk and, while it runs, its core and the queues of its threads.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use consensus::{
    Committed, Core, CoreOutput, CoreSettings, LogStore, LogWrite, LogWriteBatch, Manifest, MembershipChange,
    ReadPermit, Snapshots, StageProgress,
};
use namespace::query;
use types::Timestamp;

use crate::device::{LogDevice, LogDeviceRecord};
use crate::exports::SimExports;
use crate::network::{NetworkMessage, SimAddress, SimCall};
use crate::plan::SimPlan;
use crate::state::{SimSnapshot, StateStore};

/// The initial value of the wall clocks, in nanoseconds since the Unix epoch.
const EPOCH: u64 = 1_700_000_000_000_000_000;

/// A read, with the highest index that had been acknowledged to or read by a client when it was submitted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimRead {
    pub(crate) call: SimCall,
    pub(crate) min_index: u64,
}

pub(crate) type MemberOutput = CoreOutput<SimCall, SimRead>;

/// An input for the Raft thread.
#[derive(Debug)]
pub(crate) enum RaftThreadInput {
    NetworkMessage(SimAddress, Box<NetworkMessage>),
    Fetched { position: (u64, u64), succeeded: bool },
    Transfer,
    Change(MembershipChange),
}

#[derive(Debug)]
pub(crate) enum SimLogTask {
    Write(LogWrite),
    Truncate { index: u64, term: u64 },
    Barrier,
}

/// The batch that the log thread is processing.
#[derive(Debug)]
pub(crate) struct LogJob {
    pub(crate) batch: LogWriteBatch,
    pub(crate) truncate: Option<(u64, u64)>,
    pub(crate) barrier: bool,
}

/// A snapshot fetch in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotFetch {
    pub(crate) from: u64,
    pub(crate) position: (u64, u64),
    pub(crate) attempts: u64,
}

/// A snapshot installation, which waits until the log thread has reached its barrier.
#[derive(Debug)]
pub(crate) struct Installation {
    pub(crate) manifest: Manifest,
    pub(crate) log_idle: bool,
    pub(crate) started: bool,
}

/// The volatile state of a member, which a crash discards.
#[derive(Debug)]
pub(crate) struct MemberProcess {
    pub(crate) core: Core<SimCall, SimRead>,
    pub(crate) progress: StageProgress,
    /// The permit that the Raft thread has published.
    pub(crate) permit: Option<ReadPermit>,
    pub(crate) exports: Arc<SimExports>,
    pub(crate) inbox: VecDeque<RaftThreadInput>,
    /// The time of the next turn of the Raft thread.
    pub(crate) turn_at: Option<Duration>,
    pub(crate) persisted_by: BTreeMap<u64, u64>,
    pub(crate) log_queue: VecDeque<SimLogTask>,
    pub(crate) log_job: Option<LogJob>,
    pub(crate) apply_queue: VecDeque<Committed<SimCall>>,
    pub(crate) applying: bool,
    pub(crate) installation: Option<Installation>,
    pub(crate) pull: Option<SnapshotFetch>,
    /// The number of times that a snapshot has replaced the store. A flush of an earlier generation is ignored.
    pub(crate) store_generation: u64,
}

impl MemberProcess {
    /// Takes the next batch for the log thread: the queued writes up to and including the first truncation or barrier.
    pub(crate) fn next_job(&mut self) -> Option<LogJob> {
        if self.log_queue.is_empty() {
            return None;
        }
        let mut job = LogJob { batch: LogWriteBatch::default(), truncate: None, barrier: false };
        while let Some(task) = self.log_queue.pop_front() {
            match task {
                SimLogTask::Write(write) => job.batch.add(write),
                SimLogTask::Truncate { index, term } => {
                    job.truncate = Some((index, term));
                    break;
                }
                SimLogTask::Barrier => {
                    job.barrier = true;
                    break;
                }
            }
        }
        Some(job)
    }
}

#[derive(Debug)]
pub(crate) struct SimMember {
    pub(crate) id: u64,
    /// The number of starts. Events of an earlier process are dropped.
    pub(crate) incarnation: u64,
    pub(crate) paused_until: Duration,
    pub(crate) slow_until: Duration,
    /// The offset of the wall clock in nanoseconds.
    pub(crate) wall_offset: i64,
    pub(crate) device: Arc<LogDevice>,
    pub(crate) store: StateStore,
    /// The durable marker of an unfinished installation.
    pub(crate) marker: Option<Manifest>,
    /// The snapshot files that have been fetched so far.
    pub(crate) staging: Option<SimSnapshot>,
    pub(crate) running: Option<MemberProcess>,
    /// Whether the member has stopped permanently, because its disk is lost or it has learned of its removal.
    pub(crate) retired: bool,
}

impl SimMember {
    pub(crate) fn new(id: u64, voters: &[u64]) -> Self {
        Self {
            id,
            incarnation: 0,
            paused_until: Duration::ZERO,
            slow_until: Duration::ZERO,
            wall_offset: 0,
            device: Arc::default(),
            store: StateStore::new(voters),
            marker: None,
            staging: None,
            running: None,
            retired: false,
        }
    }

    pub(crate) fn running(&mut self) -> &mut MemberProcess {
        self.running.as_mut().expect("events of a process that has ended are dropped")
    }

    /// Returns whether the member holds a valid read lease at `now`, even if it is paused.
    pub(crate) fn has_lease(&self, now: Duration) -> bool {
        let expiry = self.running.as_ref().and_then(|process| process.core.lease());
        expiry.is_some_and(|expiry| expiry > now)
    }

    /// Returns the applied index at which the member would serve a read without its Raft thread, if it would.
    pub(crate) fn permitted_index(&self, now: Duration) -> Option<u64> {
        let process = self.running.as_ref()?;
        let applied = process.progress.applied;
        process.permit?.allows(now, applied).then_some(applied)
    }

    pub(crate) fn wall_clock(&self, now: Duration) -> Timestamp {
        let nanos = EPOCH.saturating_add_signed(self.wall_offset) + now.as_nanos() as u64;
        Timestamp::from_nanos(nanos)
    }

    /// Performs one step of an installation. Step 0 writes the marker, and the later steps are idempotent.
    pub(crate) fn install_step(&mut self, step: u8) {
        let manifest = self.marker.clone();
        match step {
            0 => {
                let snapshot = self.staging.as_ref().expect("a snapshot is staged");
                assert!(snapshot.missing().is_none(), "the staged snapshot is incomplete");
                self.marker = Some(snapshot.manifest.clone());
            }
            1 => {
                if let Some(snapshot) = self.staging.take() {
                    self.store.replace(&snapshot);
                }
            }
            2 => {
                let (index, term) = manifest.expect("the installation marker is set").at();
                self.device.write(LogDeviceRecord::Reset { index, term });
            }
            3 => self.device.sync(),
            4 => self.marker = None,
            _ => unreachable!("there are five steps"),
        }
    }

    /// Starts a process from the contents of the disk, after completing an interrupted installation.
    pub(crate) fn start(&mut self, now: Duration, plan: &SimPlan, seed: u64) {
        self.incarnation += 1;
        if self.marker.is_some() {
            (1..5).for_each(|step| self.install_step(step));
        }
        let exports = Arc::new(SimExports::default());
        exports.set_time(now, plan.snapshot_expiry);
        let settings = CoreSettings {
            node: self.id,
            tick: plan.tick,
            truncate_entries: plan.truncate_entries,
            log_keep: plan.log_keep,
            seed: seed ^ self.id << 48 ^ self.incarnation << 32,
        };
        let log: Arc<dyn LogStore> = self.device.clone();
        let snapshots: Arc<dyn Snapshots> = exports.clone();
        let core = Core::new(settings, now, self.store.applied(), &log, snapshots);
        let core = core.expect("the core starts from the state after a crash");
        let applied = self.store.applied().index;
        self.running = Some(MemberProcess {
            core,
            progress: StageProgress {
                applied,
                persisted: applied,
                formatted: self.formatted(),
                ..StageProgress::default()
            },
            permit: None,
            exports,
            inbox: VecDeque::new(),
            turn_at: None,
            persisted_by: BTreeMap::new(),
            log_queue: VecDeque::new(),
            log_job: None,
            apply_queue: VecDeque::new(),
            applying: false,
            installation: None,
            pull: None,
            store_generation: 0,
        });
    }

    pub(crate) fn formatted(&self) -> bool {
        query::cluster(self.store.state()).expect("the state is readable").is_some()
    }
}
