//! Tests of a single core. The test acts as its threads and as the other members.

use raft::eraftpb::Entry;

use super::*;
use crate::execute::Waiter;
use crate::group::{Group, MembershipChange};
use crate::lease::LEASE_TICKS;
use crate::tests::{FixedLog, NoSnapshots, request};

const TICK: Duration = Duration::from_millis(50);

/// A core with a manual clock, and the outputs that it has produced.
pub(super) struct CoreFixture {
    pub(super) core: Core<u64, u64>,
    pub(super) now: Duration,
    pub(super) progress: StageProgress,
    outputs: Vec<CoreOutput<u64, u64>>,
}

impl CoreFixture {
    pub(super) fn start(voters: &[u64]) -> Self {
        Self::with_seed(voters, 7)
    }

    pub(super) fn with_seed(voters: &[u64], seed: u64) -> Self {
        Self::as_member(1, voters, seed)
    }

    pub(super) fn as_member(node: u64, voters: &[u64], seed: u64) -> Self {
        let log: Arc<dyn LogStore> = Arc::new(FixedLog::default());
        let settings = CoreSettings { node, tick: TICK, truncate_entries: u64::MAX / 2, log_keep: u64::MAX, seed };
        let applied = AppliedState::new(Group::of(voters));
        let now = Duration::from_secs(9);
        let core = Core::new(settings, now, &applied, &log, Arc::new(NoSnapshots)).expect("starts");
        Self { core, now, progress: StageProgress::default(), outputs: Vec::new() }
    }

    /// Advances the core and collects its outputs, as the Raft thread does after an input.
    pub(super) fn advance(&mut self) {
        self.core.advance(self.now, self.progress, |_| 0);
        self.core.take_outputs(&mut self.outputs);
    }

    pub(super) fn tick(&mut self) {
        self.now = self.core.next_tick;
        self.advance();
    }

    /// Advances the clock to the deadline of the core.
    pub(super) fn sleep(&mut self) {
        self.now = self.core.deadline();
        self.advance();
    }

    pub(super) fn receive(&mut self, message: &Message) {
        self.core.step(self.now, message.clone());
        self.advance();
    }

    pub(super) fn extract<T>(&mut self, take: impl Fn(&mut CoreOutput<u64, u64>) -> Option<Vec<T>>) -> Vec<T> {
        self.outputs.iter_mut().filter_map(take).flatten().collect()
    }

    /// Takes the messages that were sent to `node`, and returns their types.
    pub(super) fn sent(&mut self, node: u64) -> Vec<MessageType> {
        let messages = self.extract(|output| match output {
            CoreOutput::Send(messages) => Some(messages.extract_if(.., |message| message.to == node).collect()),
            _ => None,
        });
        messages.iter().map(Message::get_msg_type).collect()
    }

    /// Takes the messages that wait for a log write, and returns their types.
    fn deferred_messages(&mut self) -> Vec<MessageType> {
        let messages = self.extract(|output| match output {
            CoreOutput::Write(write) => Some(std::mem::take(&mut write.messages)),
            _ => None,
        });
        messages.iter().map(Message::get_msg_type).collect()
    }

    /// Reports all submitted writes as durable.
    pub(super) fn complete_writes(&mut self) {
        self.progress.written = self.core.last_submitted;
        self.advance();
    }

    /// Wins an election with the vote of member 2, and commits the first entry.
    pub(super) fn become_leader(&mut self) {
        self.core.node.campaign().expect("the campaign starts");
        for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
            self.complete_writes();
            self.receive(&message(kind, 1));
        }
        assert!(self.core.is_leader());
        self.complete_writes();
        self.receive(&Message { index: 1, ..message(MessageType::MsgAppendResponse, 1) });
        self.progress.applied = 1;
        self.advance();
    }

    /// Returns the reads that have become readable since the last call.
    pub(super) fn readable(&mut self) -> Vec<u64> {
        self.extract(|output| match output {
            CoreOutput::Readable(ticket, _) => Some(vec![std::mem::take(ticket)]),
            _ => None,
        })
        .into_iter()
        .filter(|ticket| *ticket != 0)
        .collect()
    }

    /// Returns the reads that were refused since the last call.
    pub(super) fn refused_reads(&mut self) -> Vec<u64> {
        self.extract(|output| match output {
            CoreOutput::ReadRefused(ticket, RaftRefusal::NotLeader) => Some(vec![std::mem::take(ticket)]),
            _ => None,
        })
        .into_iter()
        .filter(|ticket| *ticket != 0)
        .collect()
    }

    /// Takes the messages of type `kind` that were sent to `node`.
    pub(super) fn messages(&mut self, node: u64, kind: MessageType) -> Vec<Message> {
        self.extract(|output| match output {
            CoreOutput::Send(messages) => {
                let of_kind = |message: &mut Message| message.to == node && message.get_msg_type() == kind;
                Some(messages.extract_if(.., of_kind).collect())
            }
            _ => None,
        })
    }

    /// Submits a read.
    pub(super) fn read(&mut self, ticket: u64) {
        self.core.read(ticket);
        self.advance();
    }

    /// Confirms the leader's current read round as member 2.
    pub(super) fn confirm_round(&mut self) {
        let messages = self.extract(|output| match output {
            CoreOutput::Send(messages) => Some(messages.extract_if(.., |message| message.to == 2).collect()),
            _ => None,
        });
        let round = messages.iter().rfind(|message| !message.context.is_empty()).expect("a read round is in progress");
        let context = round.context.clone();
        self.receive(&Message { context, ..message(MessageType::MsgHeartbeatResponse, 1) });
    }

    /// Returns the proposals that were refused since the last call.
    fn refused_proposals(&mut self) -> Vec<(u64, RaftRefusal)> {
        self.core.take_outputs(&mut self.outputs);
        self.extract(|output| match output {
            CoreOutput::Refused(ticket, refusal) => Some(vec![(std::mem::take(ticket), *refusal)]),
            _ => None,
        })
        .into_iter()
        .filter(|(ticket, _)| *ticket != 0)
        .collect()
    }
}

pub(super) fn message(kind: MessageType, term: u64) -> Message {
    Message { msg_type: kind, from: 2, to: 1, term, ..Message::default() }
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, ..Entry::default() }
}

/// Checks invariant 1. Only heartbeat responses may overtake a pending write.
#[test]
fn follower_acknowledges_entries_and_votes_after_sync() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.receive(&Message { entries: vec![entry(1, 1)].into(), ..message(MessageType::MsgAppend, 1) });
    assert_eq!(fixture.sent(2), []);
    assert_eq!(fixture.deferred_messages(), [MessageType::MsgAppendResponse]);
    fixture.receive(&message(MessageType::MsgHeartbeat, 1));
    assert_eq!(fixture.sent(2), [MessageType::MsgHeartbeatResponse]);
    // The vote itself is for a later term, which must be durable first.
    let context = b"CampaignTransfer".to_vec();
    let vote = Message { index: 1, log_term: 1, context: context.into(), ..message(MessageType::MsgRequestVote, 2) };
    fixture.receive(&vote);
    assert_eq!(fixture.sent(2), []);
    assert_eq!(fixture.deferred_messages(), [MessageType::MsgRequestVoteResponse]);
}

/// The library panics if a single member wins while entries are not durable.
#[test]
fn sole_voter_waits_for_durability_to_campaign() {
    let mut fixture = CoreFixture::start(&[1]);
    fixture.advance();
    assert!(fixture.core.is_leader() && fixture.core.last_submitted > 0);
    // A message from a later term makes it step down.
    fixture.receive(&message(MessageType::MsgHeartbeat, 9));
    assert!(!fixture.core.is_leader());
    let ticks = 3 * ELECTION_TICKS;
    for _ in 0..ticks {
        fixture.tick();
    }
    assert!(!fixture.core.is_leader());
    fixture.complete_writes();
    for _ in 0..ticks {
        fixture.tick();
        fixture.complete_writes();
    }
    assert!(fixture.core.is_leader());
}

/// Returns the time at which an isolated member requests votes, and the number of wakeups until then.
fn campaign(mut wake: impl FnMut(&mut CoreFixture), seed: u64) -> (Duration, usize) {
    let mut fixture = CoreFixture::with_seed(&[1, 2, 3], seed);
    for wakeups in 1..=2 * ELECTION_TICKS {
        wake(&mut fixture);
        if fixture.sent(2).contains(&MessageType::MsgRequestPreVote) {
            return (fixture.now, wakeups);
        }
    }
    panic!("the member did not campaign");
}

#[test]
fn skipping_idle_ticks_keeps_campaign_time() {
    for seed in 0..20 {
        let (tick_time, tick_wakeups) = campaign(CoreFixture::tick, seed);
        let (sleep_time, sleep_wakeups) = campaign(CoreFixture::sleep, seed);
        assert_eq!(tick_time, sleep_time, "seed {seed}");
        assert!(3 * sleep_wakeups <= tick_wakeups + 3, "{sleep_wakeups} wakes instead of {tick_wakeups}");
    }
}

#[test]
fn heartbeat_during_sleep_resets_timeout_on_arrival() {
    let advance_clock = |fixture: &mut CoreFixture| fixture.now += TICK * 7 / 2;
    let campaign_times = [true, false].map(|sleeps| {
        let mut fixture = CoreFixture::start(&[1, 2, 3]);
        if sleeps {
            advance_clock(&mut fixture);
        } else {
            (0..3).for_each(|_| fixture.tick());
            fixture.now += TICK / 2;
        }
        fixture.receive(&message(MessageType::MsgHeartbeat, 9));
        fixture.complete_writes();
        let wake = if sleeps { CoreFixture::sleep } else { CoreFixture::tick };
        let requests_votes = |fixture: &mut CoreFixture| {
            wake(fixture);
            fixture.sent(2).contains(&MessageType::MsgRequestPreVote)
        };
        assert!((0..2 * ELECTION_TICKS).any(|_| requests_votes(&mut fixture)), "the member did not campaign");
        fixture.now
    });
    assert_eq!(campaign_times[0], campaign_times[1]);
}

/// Checks invariant 3: the entry at the index of a proposal may come from another leader.
#[test]
fn waiter_gets_only_entry_of_its_own_term() {
    let mut fixture = CoreFixture::start(&[1]);
    let mut add_waiter = |index, term| {
        let waiters = vec![Waiter { requests: 1, ticket: index }];
        fixture.core.pending_entries.push_back(PendingEntry { index, term, waiters, requests: 1, change: false });
        fixture.core.pending_requests += 1;
    };
    add_waiter(5, 2);
    add_waiter(6, 2);
    add_waiter(7, 2);
    add_waiter(9, 2);
    assert_eq!(fixture.core.match_waiters(entry(5, 2)).waiters.len(), 1);
    assert_eq!(fixture.core.match_waiters(entry(6, 3)).waiters.len(), 0);
    assert_eq!(fixture.core.match_waiters(entry(8, 3)).waiters.len(), 0);
    assert_eq!(fixture.refused_proposals(), [(6, RaftRefusal::Unknown), (7, RaftRefusal::Unknown)]);
    fixture.core.refuse_all();
    assert_eq!(fixture.refused_proposals(), [(9, RaftRefusal::NotLeader)]);
    assert_eq!(fixture.core.pending_requests, 0);
}

/// Checks invariant 8, and that an obsolete snapshot still gets a response.
#[test]
fn snapshot_waits_for_its_files_unless_obsolete() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    let state = AppliedState { term: 1, ..AppliedState::new(Group::of(&[1, 2, 3])) };
    let manifest = |index| Manifest::new(AppliedState { index, ..state.clone() }, vec![]);
    let snapshot = |index, term| {
        let mut snapshot = raft::eraftpb::Snapshot { data: manifest(index).encode().into(), ..Default::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (index, 1);
        metadata.mut_conf_state().voters = vec![1, 2, 3];
        let mut message = message(MessageType::MsgSnapshot, term);
        message.set_snapshot(snapshot);
        message
    };
    fixture.receive(&snapshot(70, 1));
    let fetch = fixture.extract(|output| match output {
        CoreOutput::Fetch { from, manifest } => Some(vec![(*from, manifest.at())]),
        _ => None,
    });
    assert_eq!(fetch, [(2, (70, 1))]);
    assert_eq!((fixture.core.node.raft.raft_log.committed, fixture.core.node.snap().is_some()), (0, false));
    // Neither the result of another fetch nor a failure stages the snapshot.
    fixture.core.fetched((69, 1), true);
    assert!(fixture.core.pending_snapshot.is_some());
    fixture.core.fetched((70, 1), false);
    assert!(fixture.core.pending_snapshot.is_none() && fixture.core.staged_snapshot.is_none());

    // Meanwhile the entries have arrived through the log.
    let entries: Vec<Entry> = (1..=80).map(|index| entry(index, 1)).collect();
    fixture.receive(&Message { entries: entries.into(), commit: 75, ..message(MessageType::MsgAppend, 1) });
    fixture.complete_writes();
    assert!(
        fixture.outputs.iter().any(|output| matches!(output, CoreOutput::Apply(_))),
        "the entries must be committed"
    );
    fixture.deferred_messages();
    fixture.receive(&snapshot(70, 1));
    assert!(fixture.core.pending_snapshot.is_none());
    assert_eq!([fixture.sent(2), fixture.deferred_messages()].concat(), [MessageType::MsgAppendResponse]);
}

/// A member acknowledges only durable state.
#[test]
fn snapshot_is_installed_before_it_is_acknowledged() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    let state = AppliedState { index: 70, term: 1, ..AppliedState::new(Group::of(&[1, 2, 3])) };
    let manifest = Manifest::new(state, vec![]);
    let mut snapshot = raft::eraftpb::Snapshot { data: manifest.encode().into(), ..Default::default() };
    let metadata = snapshot.mut_metadata();
    (metadata.index, metadata.term) = (70, 1);
    metadata.mut_conf_state().voters = vec![1, 2, 3];
    let mut offer = message(MessageType::MsgSnapshot, 1);
    offer.set_snapshot(snapshot);
    fixture.receive(&offer);
    fixture.core.fetched((70, 1), true);
    fixture.advance();
    assert!(matches!(fixture.outputs.pop(), Some(CoreOutput::Install(manifest)) if manifest.at() == (70, 1)));
    assert_eq!(fixture.deferred_messages(), []);
    // Act as the apply thread.
    fixture.progress.applied = 70;
    fixture.core.installed();
    fixture.advance();
    assert_eq!(fixture.sent(2), []);
    assert_eq!(fixture.deferred_messages(), [MessageType::MsgAppendResponse]);
    // The write takes longer than an election timeout, and the leader attempts a transfer.
    for _ in 0..2 * ELECTION_TICKS {
        fixture.tick();
    }
    fixture.receive(&message(MessageType::MsgTimeoutNow, 1));
    assert_eq!(
        [fixture.sent(2), fixture.deferred_messages()].concat(),
        [],
        "the member must not campaign before the snapshot is durable"
    );
    fixture.complete_writes();
    let log = &fixture.core.node.raft.raft_log;
    assert_eq!((log.first_index(), log.last_index(), log.committed, log.applied), (71, 70, 70, 70));
    fixture.receive(&Message {
        index: 70,
        log_term: 1,
        entries: vec![entry(71, 1)].into(),
        ..message(MessageType::MsgAppend, 1)
    });
    assert_eq!(fixture.core.node.raft.raft_log.last_index(), 71);
}

/// The library resets its activity flags periodically, and a transfer must not depend on their timing.
#[test]
fn transfer_targets_only_recently_active_members() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    for node in [2, 3] {
        fixture.core.node.raft.mut_prs().get_mut(node).expect("the node is a member").recent_active = false;
        fixture.sent(node);
    }
    fixture.core.transfer(fixture.now, Some(3));
    fixture.advance();
    assert_eq!(fixture.sent(3), [], "member 3 has sent nothing");
    fixture.core.transfer(fixture.now, None);
    fixture.advance();
    assert_eq!(fixture.sent(2), [MessageType::MsgTimeoutNow]);
}

/// Returns the ticks that an isolated member waits before it campaigns, for each of the next terms.
fn ticks_before_campaigns(fixture: &mut CoreFixture) -> Vec<u32> {
    let mut ticks = Vec::new();
    for term in 1..60 {
        let mut elapsed_ticks = 0;
        while ![fixture.sent(2), fixture.deferred_messages()].concat().contains(&MessageType::MsgRequestPreVote) {
            fixture.tick();
            fixture.complete_writes();
            elapsed_ticks += 1;
        }
        ticks.push(elapsed_ticks);
        // Another member wins the term and then falls silent.
        fixture.receive(&message(MessageType::MsgHeartbeat, term));
        fixture.complete_writes();
    }
    ticks
}

/// Checks invariant 7. The library draws timeouts from the thread's random generator, which is not reproducible.
#[test]
fn election_timeouts_come_from_the_seed_alone() {
    let timeouts = |seed| ticks_before_campaigns(&mut CoreFixture::with_seed(&[1, 2, 3], seed));
    assert_eq!(timeouts(1), timeouts(1));
    assert_ne!(timeouts(1), timeouts(2));
    assert!(timeouts(1).iter().all(|ticks| (16..32).contains(ticks)), "{:?}", timeouts(1));
}

/// Checks invariant 6 with leases: after one round, reads need no messages while no other leader can be elected.
#[test]
fn reads_need_no_messages_until_lease_expires() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    fixture.read(5);
    assert_eq!(fixture.readable(), [], "the read must wait for a confirmation round");
    let round_start = fixture.now;
    // The lease counts from the start of the round, even if the response is late.
    fixture.now += TICK / 2;
    fixture.confirm_round();
    assert_eq!(fixture.readable(), [5]);
    let expiry = fixture.core.lease().expect("the round grants a lease");
    assert_eq!(expiry, round_start + TICK * 6);
    fixture.sent(2);
    fixture.read(6);
    assert_eq!((fixture.readable(), fixture.sent(2)), (vec![6], vec![]));
    // A read in the second half of a lease is served, and triggers a renewal.
    fixture.now = round_start + TICK * 3;
    fixture.read(7);
    assert_eq!(fixture.readable(), [7]);
    fixture.confirm_round();
    assert_eq!(fixture.core.lease(), Some(round_start + TICK * 9));
    // After a pause that outlasts the lease, a read needs a new round.
    fixture.now = round_start + TICK * 9;
    fixture.read(8);
    assert_eq!(fixture.readable(), []);
    fixture.confirm_round();
    assert_eq!(fixture.readable(), [8]);
}

/// The target of a transfer can take over at any time, without an election timeout.
#[test]
fn transfer_disables_lease_for_rest_of_term() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    fixture.read(5);
    fixture.confirm_round();
    assert!(fixture.core.lease().is_some());
    fixture.core.transfer(fixture.now, None);
    assert_eq!(fixture.core.lease(), None);
    fixture.sent(2);
    fixture.readable();
    // The target does not take over.
    fixture.core.node.raft.abort_leader_transfer();
    for ticket in [6, 7] {
        fixture.read(ticket);
        assert_eq!(fixture.readable(), [], "each read must need a confirmation round");
        fixture.confirm_round();
        assert_eq!((fixture.readable(), fixture.core.lease()), (vec![ticket], None));
    }
}

/// The leader that sent the heartbeat may hold a lease for several more ticks.
#[test]
fn paused_member_does_not_vote_right_after_heartbeat() {
    for half_ticks in 0..40 {
        let mut fixture = CoreFixture::start(&[1, 2, 3]);
        fixture.now += TICK * ELECTION_TICKS as u32;
        fixture.advance();
        fixture.receive(&message(MessageType::MsgHeartbeat, 9));
        fixture.now += TICK * half_ticks / 2;
        // Deliver the queued messages before the core catches up on its ticks.
        let vote = Message { index: 1, log_term: 1, ..message(MessageType::MsgRequestVote, 10) };
        fixture.core.step(fixture.now, message(MessageType::MsgHeartbeat, 9));
        (0..8).for_each(|_| fixture.core.step(fixture.now, vote.clone()));
        for _ in 1..LEASE_TICKS {
            fixture.advance();
            fixture.now += TICK;
            fixture.receive(&vote);
        }
        fixture.complete_writes();
        let message_types = [fixture.sent(2), fixture.deferred_messages()].concat();
        assert!(!message_types.contains(&MessageType::MsgRequestVoteResponse), "{half_ticks} half ticks late");
    }
}

/// A leader's lease may rely on a response that this member sent just before it restarted.
#[test]
fn restarted_member_withholds_its_vote() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    let vote_request = |kind, term| Message { index: 1, log_term: 1, ..message(kind, term) };
    for kind in [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote] {
        fixture.receive(&vote_request(kind, 2));
        assert_eq!([fixture.sent(2), fixture.deferred_messages()].concat(), []);
    }
    fixture.now += TICK * ELECTION_TICKS as u32;
    fixture.receive(&vote_request(MessageType::MsgRequestVote, 2));
    assert_eq!(fixture.deferred_messages(), [MessageType::MsgRequestVoteResponse]);
}

/// With `batch_append`, the library adds entries to a queued message for the same member. If that message is empty, it
/// does not check that they follow its index, and the member acknowledges entries that it does not have.
#[test]
fn resent_entries_keep_their_indexes() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.core.node.campaign().expect("the campaign starts");
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        fixture.complete_writes();
        fixture.receive(&message(kind, 1));
    }
    assert!(fixture.core.is_leader());
    fixture.complete_writes();
    let response = |from, index| Message { from, index, ..message(MessageType::MsgAppendResponse, 1) };
    fixture.receive(&response(2, 1));
    for _ in 0..2 {
        fixture.core.node.propose(Vec::new(), vec![1]).expect("the leader accepts the proposal");
        fixture.advance();
        fixture.complete_writes();
    }
    fixture.sent(2);
    // In a single turn, member 3 advances the commit index, which is broadcast, and member 2 rejects the entries.
    fixture.core.step(fixture.now, response(3, 3));
    fixture.core.step(fixture.now, Message { reject: true, reject_hint: 1, ..response(2, 2) });
    fixture.advance();
    let appends = fixture.extract(|output| match output {
        CoreOutput::Send(messages) => Some(messages.iter().filter(|message| message.to == 2).cloned().collect()),
        _ => None,
    });
    let first_indexes = |message: &Message| message.entries.first().map(|entry| (message.index, entry.index));
    let sent_indexes: Vec<(u64, u64)> = appends.iter().filter_map(first_indexes).collect();
    assert_eq!(sent_indexes, [(1, 2)]);
}

/// Checks invariant 9. The library never syncs the commit index, so a power cut could lose it.
#[test]
fn membership_change_is_written_with_commit_index() {
    let changes = |fixture: &mut CoreFixture| {
        fixture.extract(|output| match output {
            CoreOutput::Write(write) => {
                let change = write.entries.iter().any(|entry| entry.get_entry_type() == EntryType::EntryConfChangeV2);
                change.then(|| vec![write.hard_state.as_ref().map(|state| (state.term, state.commit))])
            }
            _ => None,
        })
    };
    // On the leader, whose hard state is otherwise unchanged.
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    fixture.complete_writes();
    let change = MembershipChange::Record(vec![(2, "elsewhere".to_owned())]);
    assert_eq!(fixture.core.change(fixture.now, &change, || 7), Ok(()));
    fixture.advance();
    assert_eq!(changes(&mut fixture), [Some((1, 1))]);
    // On a follower that already knows the term and the commit index.
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.receive(&Message { entries: vec![entry(1, 1)].into(), ..message(MessageType::MsgAppend, 1) });
    fixture.receive(&Message { commit: 1, ..message(MessageType::MsgHeartbeat, 1) });
    fixture.complete_writes();
    let change = Entry { entry_type: EntryType::EntryConfChangeV2, ..entry(2, 1) };
    let append = message(MessageType::MsgAppend, 1);
    fixture.receive(&Message { index: 1, log_term: 1, commit: 1, entries: vec![change].into(), ..append });
    assert_eq!(changes(&mut fixture), [Some((1, 1))]);
}

/// A majority may commit entries that are not durable on this member, which can then apply and flush them. The library
/// still reads them when it campaigns, and panics if they were truncated.
#[test]
fn truncation_stops_at_applied_index_of_library() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    let entries: Vec<Entry> = (1..=30).map(|index| entry(index, 1)).collect();
    fixture.receive(&Message { entries: entries.into(), commit: 30, ..message(MessageType::MsgAppend, 1) });
    // The state contains all entries although the log write is still pending.
    (fixture.progress.applied, fixture.progress.persisted, fixture.progress.truncatable) = (30, 30, 30);
    fixture.core.truncate_now(fixture.progress, |_| 30);
    fixture.advance();
    for _ in 0..2 * ELECTION_TICKS {
        fixture.tick();
    }
    assert!(fixture.deferred_messages().contains(&MessageType::MsgRequestPreVote), "the member must campaign");
    fixture.complete_writes();
    fixture.core.truncate_now(fixture.progress, |_| 30);
    assert_eq!(fixture.core.node.raft.raft_log.first_index(), 31);
}

#[test]
fn simultaneous_proposals_share_entries_within_the_limit() {
    let mut leader = CoreFixture::start(&[1, 2, 3]);
    leader.become_leader();
    leader.messages(2, MessageType::MsgAppend);
    for ticket in 0..800 {
        leader.core.submit(Proposal { requests: request(16_000).into(), ticket });
    }
    leader.advance();
    let entries = leader.messages(2, MessageType::MsgAppend).into_iter().flat_map(|message| message.entries);
    let count = |data: &[u8]| namespace::log::LogEntryBatch::decode(data).expect("the entry is valid").requests.len();
    assert_eq!(entries.map(|entry| count(&entry.data)).collect::<Vec<_>>(), [16; 50]);
}

impl CoreFixture {
    fn propose(&mut self, ticket: u64, payload: usize) {
        for requests in crate::EntryRequests::split([request(payload)]) {
            self.core.submit(Proposal { requests, ticket });
        }
        self.advance();
        self.complete_writes();
    }

    fn acknowledge(&mut self, from: u64, index: u64) {
        self.receive(&Message { from, index, ..message(MessageType::MsgAppendResponse, 1) });
    }
}

#[test]
fn commit_wait_counts_only_while_nothing_commits() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    let wait_after_tick = |fixture: &mut CoreFixture| {
        fixture.tick();
        fixture.core.status().commit_wait
    };
    assert_eq!(wait_after_tick(&mut fixture), Duration::ZERO);
    fixture.propose(1, 10);
    assert_eq!([wait_after_tick(&mut fixture), wait_after_tick(&mut fixture)], [TICK, 2 * TICK]);
    fixture.acknowledge(2, 2);
    assert_eq!(wait_after_tick(&mut fixture), Duration::ZERO);
}

#[test]
fn log_contradicts_a_later_index_or_another_term() {
    let mut fixture = CoreFixture::start(&[1, 2, 3]);
    fixture.become_leader();
    assert_eq!(
        [(1, 1), (2, 1), (1, 2)].map(|(term, index)| fixture.core.contradicts(term, index)),
        [false, true, true]
    );
}
