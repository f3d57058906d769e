//! The Raft state machine of one member.

mod announce;
mod catch_up;
mod changes;
mod leadership_transfer;
mod proposals;
mod reading;
mod snapshots;
#[cfg(test)]
mod tests;
mod ticks;
mod truncation;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{EntryType, Message, MessageType};
use raft::{Config, RawNode, ReadOnlyOption, Ready, SnapshotStatus, StateRole};
use tracing::{debug, info, warn};

use crate::execute::Committed;
use crate::lease::{ELECTION_TICKS, ReadLease, ReadPermit};
use crate::log::{LogError, LogStore};
use crate::manifest::{AppliedState, Manifest};
use crate::reads::PendingReads;
use crate::storage::{Snapshots, Storage};
use crate::write::LogWrite;
use crate::{Leadership, Proposal, RaftRefusal, Status};
use leadership_transfer::LeadershipTransfer;
use proposals::PendingEntry;
use reading::ForwardedReads;

const HEARTBEAT_TICKS: usize = 2;
/// The context that the library puts into the vote requests of a leadership transfer.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// The configuration of one member's core.
#[derive(Debug, Clone)]
pub struct CoreSettings {
    pub node: u64,
    pub tick: Duration,
    /// The minimum number of entries for a truncation, unless they are large.
    pub truncate_entries: u64,
    /// The number of log bytes to retain for absent members.
    pub log_keep: u64,
    /// The seed for election timeouts and read contexts. It must differ between members and between restarts.
    pub seed: u64,
}

/// The progress of the log and apply stages around the core. All values are monotonic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StageProgress {
    /// The last [`LogWrite::number`] that is durable.
    pub written: u64,
    /// The last log index that has been applied to the state.
    pub applied: u64,
    /// The last log index that is durable in the state.
    pub persisted: u64,
    /// The index up to which the leader permits truncating the log.
    pub truncatable: u64,
    /// Whether the namespace is formatted as of `applied`.
    pub formatted: bool,
}

/// An action that the caller of the core must perform. Outputs are performed in order.
#[derive(Debug)]
pub enum CoreOutput<P, R> {
    /// Replace or withdraw the permit with which other threads serve reads (invariant 10).
    Permit(Option<ReadPermit>),
    /// Send these messages immediately.
    Send(Vec<Message>),
    /// Append and sync the write if required, report its number as `written`, and only then send its messages
    /// (invariant 1).
    Write(LogWrite),
    /// Discard the log up to and including `index`, after all earlier writes.
    Truncate {
        index: u64,
        term: u64,
    },
    /// Execute these entries, report the last index as `applied`, and then reply to their waiters.
    Apply(Vec<Committed<P>>),
    /// Fetch this snapshot from a member, and report the result with [`Core::fetched`].
    Fetch {
        from: u64,
        manifest: Manifest,
    },
    /// Replace the state and the log with the fetched snapshot, after all earlier outputs. Then report its index as
    /// `applied` and `persisted`, and call [`Core::installed`]. The core processes no further ready until then.
    Install(Manifest),
    /// The log ends before an index that this member has acknowledged, so entries are lost. The member must stop
    /// permanently.
    Lost {
        last: u64,
        acknowledged: u64,
    },
    /// All members may truncate their logs up to this index.
    Truncatable(u64),
    Refused(P, RaftRefusal),
    /// The read may be served from a state at this index or later.
    Readable(R, u64),
    ReadRefused(R, RaftRefusal),
}

/// An error that prevents a core from starting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CoreStartError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(
        "the state is at log index {applied}, but the log begins after {cut}: they are from different points in time"
    )]
    Gap { applied: u64, cut: u64 },
    #[error("the state is at log index {applied}, but the log ends at {last}: acknowledged entries are lost")]
    LogShort { applied: u64, last: u64 },
    #[error("the raft library: {0}")]
    Library(String),
}

/// The Raft core of one member. `P` and `R` are the tickets that identify the callers of proposals and of reads.
pub struct Core<P, R> {
    node: RawNode<Storage>,
    settings: CoreSettings,
    now: Duration,
    next_tick: Duration,
    ticks: u64,
    progress: StageProgress,
    /// A snapshot message that is held back while its files are fetched.
    pending_snapshot: Option<(Message, Manifest)>,
    /// A fully fetched snapshot whose message Raft has not processed yet.
    staged_snapshot: Option<Manifest>,
    /// A ready that is suspended until its snapshot is installed.
    suspended_ready: Option<(Ready, Manifest)>,
    proposals: Vec<Proposal<P>>,
    pending_entries: VecDeque<PendingEntry<P>>,
    pending_requests: usize,
    reads: PendingReads<R>,
    forwarded_reads: Option<ForwardedReads>,
    lease: ReadLease,
    /// The permit that was last output.
    last_permit: Option<ReadPermit>,
    /// The time from which this member grants votes.
    votes_from: Duration,
    /// The time of the last message from each member. The library's own flag is reset at every quorum check.
    last_contact: BTreeMap<u64, Duration>,
    /// The number of the last ready that was submitted to the log.
    last_submitted: u64,
    /// The number of the last ready, whether or not it needed a write.
    last_ready: u64,
    /// The term in which this member is the leader, as of the last ready.
    leader_term: Option<u64>,
    /// The term in which the cluster's first command was proposed.
    format_proposed: u64,
    /// The last entry whose commit is broadcast at once (see `announce`).
    last_urgent: u64,
    /// The index of the last membership change that was output to be applied.
    last_change: u64,
    /// The commit index beyond which this leader has entries, and the time since which that holds.
    uncommitted_since: Option<(u64, Duration)>,
    /// Whether a write to the disk is hanging.
    stalled: bool,
    active_transfer: Option<LeadershipTransfer>,
    outputs: Vec<CoreOutput<P, R>>,
}

impl<P, R> std::fmt::Debug for Core<P, R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("settings", &self.settings).field("known", &self.progress).finish_non_exhaustive()
    }
}

impl<P, R> Core<P, R> {
    /// Creates a core from a log and a state at `applied`. `now` may come from any monotonic clock.
    ///
    /// Fails if the log is damaged or does not cover the index of the state.
    pub fn new(
        settings: CoreSettings,
        now: Duration,
        applied: &AppliedState,
        log: &Arc<dyn LogStore>,
        snapshots: Arc<dyn Snapshots>,
    ) -> Result<Self, CoreStartError> {
        let mut contents = log.contents()?;
        if applied.index < contents.truncated.0 {
            return Err(CoreStartError::Gap { applied: applied.index, cut: contents.truncated.0 });
        }
        if contents.last < applied.index {
            return Err(CoreStartError::LogShort { applied: applied.index, last: contents.last });
        }
        check_entries(&**log, applied.index + 1, contents.last)?;
        // The commit index is not synced on its own, so the state may be ahead of it, which makes the library panic.
        // Raising it is safe: applied entries are committed, and the log covers them, as checked above.
        contents.hard_state.commit = contents.hard_state.commit.max(applied.index);
        let storage = Storage::new(
            log.clone(),
            contents.hard_state,
            applied.group.clone(),
            contents.truncated,
            contents.last,
            snapshots,
        );
        let library_error = |error: raft::Error| CoreStartError::Library(error.to_string());
        let config = config(settings.node, applied.index);
        let mut node = RawNode::new(&config, storage, &crate::logger::logger()).map_err(library_error)?;
        if applied.group.voters == [settings.node] && applied.group.outgoing.is_empty() {
            // A sole voter with no outstanding writes need not wait for an election timeout.
            node.campaign().map_err(library_error)?;
        }
        let votes_from = now + settings.tick * ELECTION_TICKS as u32;
        Ok(Self {
            node,
            now,
            next_tick: now + settings.tick,
            reads: PendingReads::new(settings.node, settings.seed),
            forwarded_reads: None,
            settings,
            ticks: 0,
            progress: StageProgress::default(),
            pending_snapshot: None,
            staged_snapshot: None,
            suspended_ready: None,
            proposals: Vec::new(),
            pending_entries: VecDeque::new(),
            pending_requests: 0,
            lease: ReadLease::default(),
            last_permit: None,
            votes_from,
            last_contact: BTreeMap::new(),
            last_submitted: 0,
            last_ready: 0,
            leader_term: None,
            format_proposed: 0,
            last_urgent: 0,
            last_change: 0,
            uncommitted_since: None,
            stalled: false,
            active_transfer: None,
            outputs: Vec::new(),
        })
    }

    /// Returns whether [`advance`](Self::advance) must be called as soon as more entries are applied: a read, a change of the group or
    /// the start of a term waits for them.
    pub fn awaits_apply(&self) -> bool {
        let raft = &self.node.raft;
        let blocks_leader = self.is_leader() && (!self.leadership().serving || raft.has_pending_conf());
        // The library does not campaign while it counts a change of the group as unapplied.
        blocks_leader || self.reads.oldest_confirmed().is_some() || raft.raft_log.applied < self.last_change
    }

    /// Moves the pending outputs to the end of `outputs`.
    pub fn take_outputs(&mut self, outputs: &mut Vec<CoreOutput<P, R>>) {
        outputs.extend(self.update_permit());
        outputs.append(&mut self.outputs);
    }

    /// Runs the protocol after new inputs or at the deadline. `persisted_by` returns the persisted index that a member
    /// has last reported, or 0 if it has reported none.
    pub fn advance(&mut self, now: Duration, progress: StageProgress, persisted_by: impl Fn(u64) -> u64) {
        self.now = now;
        self.progress = progress;
        self.skip_idle_ticks(now);
        if now >= self.next_tick {
            self.next_tick += self.settings.tick;
            self.on_tick(persisted_by);
        }
        self.apply_progress();
        self.adjust_windows();
        self.propose();
        self.begin_reads();
        self.handle_readies();
        self.update_commit_broadcast();
        self.watch_commits();
    }

    fn watch_commits(&mut self) {
        let log = &self.node.raft.raft_log;
        let is_waiting = self.is_leader() && log.last_index() > log.committed;
        let unchanged = self.uncommitted_since.filter(|(committed, _)| *committed == log.committed);
        self.uncommitted_since = is_waiting.then(|| unchanged.unwrap_or((log.committed, self.now)));
    }

    fn handle_readies(&mut self) {
        while self.suspended_ready.is_none() && self.node.has_ready() {
            self.handle_ready();
        }
        if self.suspended_ready.is_none() {
            // Discard a fetched snapshot that Raft has not used.
            self.staged_snapshot = None;
            while let Some(reads) = self.reads.release(self.progress.applied) {
                let applied_index = self.progress.applied;
                self.outputs.extend(reads.into_iter().map(|ticket| CoreOutput::Readable(ticket, applied_index)));
            }
        }
    }

    /// Handles a message from another member.
    pub fn step(&mut self, now: Duration, message: Message) {
        self.skip_idle_ticks(now);
        if self.node.raft.prs().get(message.from).is_some() {
            self.last_contact.insert(message.from, now);
        }
        match message.get_msg_type() {
            // Invariant 2: other members do not propose through this one.
            MessageType::MsgPropose => warn!(from = message.from, "forwarded proposal dropped"),
            MessageType::MsgReadIndex => self.handle_read_request(&message),
            MessageType::MsgReadIndexResp => self.handle_read_response(&message),
            MessageType::MsgSnapshot => self.handle_snapshot(message),
            MessageType::MsgTimeoutNow if self.is_snapshot_pending() => {
                debug!("leadership transfer declined: snapshot not yet durable")
            }
            // This member may have acknowledged a leader just before it restarted, and that leader's lease relies on it
            // not voting (see `lease`). A leader that transfers leadership has no lease.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
                if now < self.votes_from && message.context.as_ref() != CAMPAIGN_TRANSFER =>
            {
                debug!(from = message.from, "vote request ignored: too soon after startup");
            }
            MessageType::MsgHeartbeat if self.has_lost_entries(&message) => {
                let last_index = self.node.raft.raft_log.last_index();
                let acknowledged_index = message.commit;
                self.outputs.push(CoreOutput::Lost { last: last_index, acknowledged: acknowledged_index });
            }
            MessageType::MsgTimeoutNow if self.stalled => {
                info!(from = message.from, "leadership transfer declined: disk stalled");
            }
            kind => {
                let from = message.from;
                if let Err(error) = self.node.step(message) {
                    debug!(from, ?kind, %error, "raft message refused");
                }
            }
        }
    }

    /// Returns whether a heartbeat commits entries beyond the end of this log. A leader commits no more than the member
    /// has acknowledged in the same term, so this proves data loss, on which the library would panic.
    fn has_lost_entries(&self, heartbeat: &Message) -> bool {
        let raft = &self.node.raft;
        heartbeat.term >= raft.term && heartbeat.commit > raft.raft_log.last_index()
    }

    /// Reports that messages to `node` are being lost.
    pub fn unreachable(&mut self, node: u64) {
        self.node.report_unreachable(node);
        // A snapshot message may be lost too. If the same one is resent, the member resumes its fetch.
        self.node.report_snapshot(node, SnapshotStatus::Failure);
    }

    /// Sets whether this member's disk has stalled. A stalled member transfers its leadership and does not campaign.
    pub fn set_stalled(&mut self, now: Duration, stalled: bool) {
        self.stalled = stalled;
        if stalled && self.is_leader() && self.active_transfer.is_none() {
            self.transfer(now, None);
        }
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// Returns whether an installed snapshot is not yet durable in the library's view. Until then the library keeps its
    /// old applied index, and panics if it reads the entries after that, as it does to campaign.
    fn is_snapshot_pending(&self) -> bool {
        self.node.raft.raft_log.applied < self.node.store().truncated()
    }

    fn apply_progress(&mut self) {
        let written_ready = self.progress.written;
        // A ready without a write is durable as soon as the preceding write is.
        let durable_ready = if written_ready >= self.last_submitted { self.last_ready } else { written_ready };
        if durable_ready > 0 {
            self.node.on_persist_ready(durable_ready);
        }
        // A snapshot is applied before the library knows it to be durable.
        let applied_index = self.progress.applied.min(self.node.raft.raft_log.persisted);
        if applied_index > self.node.raft.raft_log.applied {
            self.node.advance_apply_to(applied_index);
        }
        let durable_index = self.node.raft.raft_log.persisted.min(applied_index);
        self.node.mut_store().shrink(durable_index);
    }

    fn handle_ready(&mut self) {
        let mut ready = self.node.ready();
        self.handle_role_change();
        self.send(ready.take_messages());
        for state in ready.take_read_states() {
            self.handle_read_state(&state.request_ctx, state.index);
        }
        if ready.snapshot().is_empty() { self.finish_ready(ready) } else { self.install(ready) }
    }

    /// Processes the rest of a ready, after its snapshot, if any, has been installed.
    fn finish_ready(&mut self, mut ready: Ready) {
        let committed_entries = ready.take_committed_entries();
        if !committed_entries.is_empty() {
            let entries = committed_entries.into_iter().map(|entry| self.match_waiters(entry)).collect();
            self.outputs.push(CoreOutput::Apply(entries));
        }
        let mut messages = ready.take_persisted_messages();
        let entries = ready.take_entries();
        // The library requires the entries to be readable before the ready is advanced.
        self.node.mut_store().append_unstable(&entries);
        let ready_number = ready.number();
        let mut hard_state = ready.hs().cloned();
        let must_sync = ready.must_sync();
        if entries.iter().any(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
            // Persist the commit index, which covers the previous change by now (invariant 9). The library would not
            // sync it.
            hard_state = Some(self.node.raft.hard_state());
        }
        self.node.advance_append_async(ready);
        self.last_ready = ready_number;
        if !must_sync {
            let is_log_idle = self.progress.written >= self.last_submitted;
            // Messages wait for earlier writes that are not durable yet (invariant 1). Heartbeat responses are exempt:
            // they acknowledge neither an entry nor a vote, only that no later leader is known, and the leader's reads
            // wait for them.
            let (immediate_messages, deferred_messages) = messages
                .into_iter()
                .partition(|message| is_log_idle || message.get_msg_type() == MessageType::MsgHeartbeatResponse);
            self.send(immediate_messages);
            messages = deferred_messages;
        }
        if must_sync || !messages.is_empty() {
            self.last_submitted = ready_number;
            self.outputs.push(CoreOutput::Write(LogWrite {
                number: ready_number,
                entries,
                hard_state,
                sync: must_sync,
                messages,
            }));
        }
    }

    fn send(&mut self, messages: Vec<Message>) {
        if !messages.is_empty() {
            self.outputs.push(CoreOutput::Send(messages));
        }
    }

    /// Handles the gain or loss of leadership.
    fn handle_role_change(&mut self) {
        let leader_term = self.is_leader().then_some(self.node.raft.term);
        if leader_term == self.leader_term {
            return;
        }
        if self.leader_term.is_some() {
            self.refuse_all();
        }
        self.lease.end();
        match leader_term {
            Some(term) => {
                // Reads that were forwarded to the previous leader now need a round of this one.
                self.reads.abandon_round();
                self.last_urgent = self.node.raft.raft_log.last_index();
                info!(term, "became leader");
            }
            None => info!(term = self.node.raft.term, "became follower"),
        }
        self.leader_term = leader_term;
    }

    /// Refuses all pending proposals and reads, after the loss of leadership or at shutdown.
    pub fn refuse_all(&mut self) {
        self.refuse_proposals();
        self.refuse_reads();
    }

    /// Returns the expiry time of the leader's read lease, which may have passed, or `None` if there is none. No two
    /// members hold a valid lease at the same time.
    pub fn lease(&self) -> Option<Duration> {
        self.lease.expiry().filter(|_| self.is_leader())
    }

    /// Returns the known leadership as of the last [`advance`](Self::advance).
    pub fn leadership(&self) -> Leadership {
        let raft = &self.node.raft;
        let serving = self.is_leader() && raft.apply_to_current_term() && self.progress.formatted;
        Leadership { term: raft.term, leader: raft.leader_id, serving }
    }

    /// Returns whether the log shows that the entry at `index` does not exist or has another term. Of truncated or unreadable
    /// entries it shows nothing.
    pub fn contradicts(&self, term: u64, index: u64) -> bool {
        let log = &self.node.raft.raft_log;
        index > log.last_index() || (index + 1 >= log.first_index() && log.term(index).is_ok_and(|found| found != term))
    }

    pub fn status(&self) -> Status {
        let raft = &self.node.raft;
        let is_leader = self.is_leader();
        let mut matched_indexes: Vec<(u64, u64)> =
            raft.prs().iter().map(|(node, progress)| (*node, if is_leader { progress.matched } else { 0 })).collect();
        matched_indexes.sort_unstable();
        Status {
            term: raft.term,
            leader: raft.leader_id,
            commit: raft.raft_log.committed,
            first: raft.raft_log.first_index(),
            last: raft.raft_log.last_index(),
            matched: matched_indexes,
            group: self.node.store().group().clone(),
            commit_wait: self.uncommitted_since.map_or(Duration::ZERO, |(_, since)| self.now - since),
        }
    }

    /// Returns whether `node` is this member or has sent a message within the election timeout.
    fn is_alive(&self, now: Duration, node: u64) -> bool {
        self.is_active_within(now, node, ELECTION_TICKS as u32)
    }

    fn is_active_within(&self, now: Duration, node: u64, ticks: u32) -> bool {
        let timeout = self.settings.tick * ticks;
        node == self.settings.node
            || self.last_contact.get(&node).is_some_and(|last_contact| now.saturating_sub(*last_contact) < timeout)
    }
}

fn config(node: u64, applied: u64) -> Config {
    Config {
        id: node,
        election_tick: ELECTION_TICKS,
        min_election_tick: ELECTION_TICKS,
        max_election_tick: 2 * ELECTION_TICKS,
        heartbeat_tick: HEARTBEAT_TICKS,
        applied,
        // The default of 0 would mean one entry in each message.
        max_size_per_msg: 1 << 20,
        max_inflight_msgs: catch_up::WINDOW,
        check_quorum: true,
        pre_vote: true,
        // Batching would save messages but mixes up entries: see the test `resent_entries_keep_their_indexes`.
        batch_append: false,
        read_only_option: ReadOnlyOption::Safe,
        max_uncommitted_size: 64 << 20,
        max_committed_size_per_ready: 16 << 20,
        ..Config::default()
    }
}

/// Reads the entries that will be replayed, to detect damage before this member joins the group.
fn check_entries(log: &dyn LogStore, first: u64, last: u64) -> Result<(), LogError> {
    const BYTES: u64 = 8 << 20;
    let mut next_index = first;
    while next_index <= last {
        let entries = log.entries(next_index, last + 1, BYTES)?;
        let index_range = entries.first().zip(entries.last()).map(|(first, last)| (first.index, last.index));
        match index_range {
            Some((first, end)) if first == next_index => next_index = end + 1,
            _ => return Err(LogError::Damaged(format!("entry {next_index} of {last} is missing"))),
        }
    }
    Ok(())
}
