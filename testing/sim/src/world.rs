//! The event loop and the virtual time of a simulation.

mod apply_thread;
mod churn;
mod clients;
mod faults;
mod healing;
mod log_thread;
mod raft_thread;
mod snapshots;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::member::SimMember;
use crate::network::{NetworkMessage, SimAddress, SimNetwork};
use crate::oracle::RaftOracle;
use crate::plan::SimPlan;
use crate::seeded_rng::SeededRng;
use churn::SimOperator;
use clients::SimClient;

/// A scheduled step of a member's process. It is dropped if the process crashes first.
#[derive(Debug, Clone)]
enum ProcessStep {
    Turn,
    LogWritten,
    LogSynced,
    LogTruncated,
    Applied,
    FlushBegins,
    FlushEnds { batches: usize, generation: u64 },
    Checkpoint,
    InstallStep(u8),
    RetryFetch { position: (u64, u64), attempts: u64 },
    BackgroundTasks,
}

#[derive(Debug)]
enum SimEvent {
    Process { member: u64, incarnation: u64, step: ProcessStep },
    Restart { member: u64 },
    Arrival { from: SimAddress, to: SimAddress, payload: Box<NetworkMessage> },
    ClientTurn { client: u64 },
    ClientRetry { client: u64, token: u64, attempt: u64 },
    ClientRedirect { client: u64, token: u64, attempt: u64 },
    Fault,
    Churn,
}

/// The statistics of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunStatistics {
    pub members: u64,
    pub events: u64,
    pub entries: u64,
    pub commands: u64,
    pub repeated: u64,
    pub acknowledged: u64,
    pub reads: u64,
    /// The number of reads that were served without the Raft thread.
    pub permitted_reads: u64,
    pub terms: u64,
    pub crashes: u64,
    pub snapshots: u64,
    /// The number of members that were added.
    pub joined: u64,
    /// The number of members that were lost or removed.
    pub retired: u64,
    /// The number of events that consumers of the change feed have replayed.
    pub replayed: u64,
    /// A hash of all process steps in their order.
    pub trace: u64,
}

impl RunStatistics {
    /// Adds the counters of another run. `trace` is not changed.
    pub fn add(&mut self, other: &Self) {
        self.members += other.members;
        self.events += other.events;
        self.entries += other.entries;
        self.commands += other.commands;
        self.repeated += other.repeated;
        self.acknowledged += other.acknowledged;
        self.reads += other.reads;
        self.permitted_reads += other.permitted_reads;
        self.terms += other.terms;
        self.crashes += other.crashes;
        self.snapshots += other.snapshots;
        self.joined += other.joined;
        self.retired += other.retired;
        self.replayed += other.replayed;
    }
}

impl std::fmt::Display for RunStatistics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { members, events, entries, commands, repeated, acknowledged, .. } = self;
        let Self { reads, permitted_reads, terms, crashes, snapshots, joined, retired, .. } = self;
        write!(
            f,
            "{members} members, {events} events, {entries} entries, {commands} commands of which {repeated} again, "
        )?;
        write!(f, "{acknowledged} answers, {reads} reads, {permitted_reads} with a permit, ")?;
        write!(f, "{terms} terms, {crashes} crashes, {snapshots} snapshots installed, ")?;
        write!(f, "{joined} members came and {retired} went, {} changes replayed", self.replayed)
    }
}

pub(crate) struct Simulation {
    now: Duration,
    events: BTreeMap<(Duration, u64), SimEvent>,
    event_sequence: u64,
    rng: SeededRng,
    plan: SimPlan,
    seed: u64,
    network: SimNetwork,
    members: Vec<SimMember>,
    clients: Vec<SimClient>,
    oracle: RaftOracle,
    operator: SimOperator,
    /// Whether faults are still being injected.
    injects_faults: bool,
    stats: RunStatistics,
    hasher: DefaultHasher,
    verbose: bool,
}

impl Simulation {
    pub(crate) fn new(seed: u64, verbose: bool) -> Self {
        let mut rng = SeededRng::new(seed);
        let plan = SimPlan::generate(&mut rng);
        let voters: Vec<u64> = (1..=plan.members).collect();
        let members = voters.iter().map(|id| SimMember::new(*id, &voters)).collect();
        let clients = (0..plan.clients).map(|_| SimClient::new()).collect();
        let stats = RunStatistics { members: plan.members, ..RunStatistics::default() };
        let mut simulation = Self {
            now: Duration::from_secs(1),
            events: BTreeMap::new(),
            event_sequence: 0,
            rng,
            plan,
            seed,
            network: SimNetwork::default(),
            members,
            clients,
            oracle: RaftOracle::new(&voters),
            operator: SimOperator::new(seed),
            injects_faults: true,
            stats,
            hasher: DefaultHasher::new(),
            verbose,
        };
        simulation.trace(|simulation| format!("{:?}", simulation.plan));
        for member in voters {
            simulation.start(member);
        }
        for client in 0..simulation.plan.clients {
            simulation.schedule_after(Duration::from_millis(300), SimEvent::ClientTurn { client });
        }
        simulation.schedule_after(Duration::from_secs(1), SimEvent::Fault);
        if simulation.operator.is_enabled() {
            simulation.schedule_after(Duration::from_secs(1), SimEvent::Churn);
        }
        simulation
    }

    /// Runs the phase with faults, and then checks that the cluster recovers.
    pub(crate) fn run(mut self) -> RunStatistics {
        let end = self.now + self.plan.fault_duration;
        while self.step(end) {}
        self.heal();
        self.stats.entries = self.oracle.committed();
        self.stats.acknowledged = self.clients.iter().map(|client| client.acknowledged).sum();
        self.stats.reads = self.clients.iter().map(|client| client.reads).sum();
        (self.stats.commands, self.stats.repeated) = (self.oracle.commands, self.oracle.repeated);
        self.stats.terms = self.oracle.terms() as u64;
        self.stats.replayed = self.oracle.consumers.replayed;
        self.stats.trace = self.hasher.finish();
        self.stats
    }

    /// Handles the next event. If there is none up to `end`, advances the time to `end` and returns `false`.
    fn step(&mut self, end: Duration) -> bool {
        let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= end) else {
            self.now = end;
            return false;
        };
        let ((now, _), event) = entry.remove_entry();
        assert!(now >= self.now, "virtual time must not decrease");
        self.now = now;
        self.stats.events += 1;
        match event {
            SimEvent::Process { member, incarnation, step } => {
                let node = &self.members[member as usize - 1];
                if node.incarnation != incarnation || node.running.is_none() {
                    return true;
                }
                if node.paused_until > now {
                    let resume_time = node.paused_until;
                    self.schedule_at(resume_time, SimEvent::Process { member, incarnation, step });
                    return true;
                }
                self.record_step(member, &step);
                self.run_step(member, step);
            }
            SimEvent::Restart { member } => self.restart(member),
            SimEvent::Arrival { from, to, payload } => self.arrive(from, to, *payload),
            SimEvent::ClientTurn { client } => self.client_turn(client),
            SimEvent::ClientRetry { client, token, attempt } => self.client_retry(client, token, attempt),
            SimEvent::ClientRedirect { client, token, attempt } => self.client_redirect(client, token, attempt),
            SimEvent::Fault => self.fault(),
            SimEvent::Churn => self.churn(),
        }
        true
    }

    fn run_step(&mut self, member: u64, step: ProcessStep) {
        match step {
            ProcessStep::Turn => self.turn(member),
            ProcessStep::LogWritten => self.log_written(member),
            ProcessStep::LogSynced => self.log_synced(member),
            ProcessStep::LogTruncated => self.log_truncated(member),
            ProcessStep::Applied => self.apply_batch(member),
            ProcessStep::FlushBegins => self.flush_begins(member),
            ProcessStep::FlushEnds { batches, generation } => self.flush_ends(member, batches, generation),
            ProcessStep::Checkpoint => self.checkpoint(member),
            ProcessStep::InstallStep(step) => self.install_step(member, step),
            ProcessStep::RetryFetch { position, attempts } => self.retry_fetch(member, position, attempts),
            ProcessStep::BackgroundTasks => self.run_background_tasks(member),
        }
    }

    /// Adds a step to the trace and to its hash.
    fn record_step(&mut self, member: u64, step: &ProcessStep) {
        let applied = self.members[member as usize - 1].store.applied().index;
        (self.now, member, std::mem::discriminant(step), applied).hash(&mut self.hasher);
        if self.verbose && !matches!(step, ProcessStep::Turn) {
            self.trace(|_| format!("member {member} {step:?}, applied {applied}"));
        }
    }

    fn trace(&mut self, text: impl FnOnce(&Self) -> String) {
        if self.verbose {
            crate::trace(&format!("{:>11.6} {}", self.now.as_secs_f64(), text(self)));
        }
    }

    fn schedule_at(&mut self, time: Duration, event: SimEvent) {
        self.event_sequence += 1;
        self.events.insert((time, self.event_sequence), event);
    }

    fn schedule_after(&mut self, delay: Duration, event: SimEvent) {
        self.schedule_at(self.now + delay, event);
    }

    fn member(&mut self, member: u64) -> &mut SimMember {
        &mut self.members[member as usize - 1]
    }

    /// Schedules a step for the current process of a member.
    fn schedule_step(&mut self, member: u64, delay: Duration, step: ProcessStep) {
        let incarnation = self.member(member).incarnation;
        self.schedule_after(delay, SimEvent::Process { member, incarnation, step });
    }

    fn send(&mut self, from: SimAddress, to: SimAddress, payload: NetworkMessage) {
        for delay in self.network.arrivals(&self.plan, &mut self.rng, from, to) {
            self.schedule_after(delay, SimEvent::Arrival { from, to, payload: Box::new(payload.clone()) });
        }
    }

    /// Returns a random duration for a write or a sync.
    fn disk_time(&mut self, member: u64) -> Duration {
        let slow_until = self.member(member).slow_until;
        let is_slow = slow_until > self.now;
        let max_micros = self.plan.sync.as_micros() as u64 * if is_slow { 60 } else { 1 };
        self.rng.micros(max_micros / 4, max_micros + 1)
    }
}
