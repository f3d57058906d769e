//! The oracle, which applies all committed entries to a reference state and checks the members against it.
//!
//! Invariants, checked at each event; a violation panics:
//! 1. Each term has at most one leader.
//! 2. Logs match: on every disk, an index and a term identify the same entry with the same predecessor.
//! 3. A committed entry is durable on a majority of the voters, and is never replaced. During a membership change this
//!    holds for both the old and the new voters.
//! 4. All states at the same applied index equal the reference state, which applies the commands one by one.
//! 5. The reference state is consistent: counters match their sums, and no row is leaked or orphaned.
//! 6. An operation of a session is applied once, and all its replies are equal.
//! 7. No two members have a lease at one time.
//! 8. On any member, a read sees everything that was acknowledged or read before it was submitted.
//! 9. All members agree on the membership at each index.
//! 10. A permit allows only reads that see every entry which any member has begun to apply. Watches rely on this.
//! 11. Replaying the change feed onto a snapshot gives each user the tree that this user can list, and no other name.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use consensus::Group;
use namespace::command::{CommandOrigin, Reply, Request};
use namespace::log::LogEntryBatch;
use namespace::{invariants, query};
use raft::eraftpb::{Entry, EntryType};
use types::{Sequence, SessionId};

use crate::feed::FeedConsumers;
use crate::state::HashedState;

/// The number of entries between two full consistency checks.
const CHECK_INTERVAL: usize = 60;

type Outcome = Result<Reply, namespace::Error>;

#[derive(Debug)]
struct CommittedDigest {
    term: u64,
    data: u64,
    /// The hash of the state after the entry.
    state: u64,
}

#[derive(Debug)]
pub(crate) struct RaftOracle {
    state: HashedState,
    /// The committed entries, starting at index 1.
    committed: Vec<CommittedDigest>,
    /// Each group, with the index from which it applies.
    groups: Vec<(u64, Group)>,
    replies: BTreeMap<(SessionId, Sequence), (u64, Outcome)>,
    leaders: BTreeMap<u64, u64>,
    /// The content hash and the predecessor's term of each written entry, by index and term.
    written_entries: BTreeMap<(u64, u64), (u64, Option<u64>)>,
    /// The highest applied index at which a client was sent a reply.
    acknowledged: u64,
    pub(crate) commands: u64,
    pub(crate) repeated: u64,
    pub(crate) consumers: FeedConsumers,
}

fn hash_of(data: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    data.hash(&mut hasher);
    hasher.finish()
}

/// Returns whether `holds` is true for more than half of `nodes`.
fn is_majority(nodes: &[u64], has_entry: impl Fn(u64) -> bool) -> bool {
    nodes.iter().filter(|node| has_entry(**node)).count() * 2 > nodes.len()
}

impl RaftOracle {
    pub(crate) fn new(founders: &[u64]) -> Self {
        Self {
            state: HashedState::default(),
            committed: Vec::new(),
            groups: vec![(0, Group::of(founders))],
            replies: BTreeMap::new(),
            leaders: BTreeMap::new(),
            written_entries: BTreeMap::new(),
            acknowledged: 0,
            commands: 0,
            repeated: 0,
            consumers: FeedConsumers::default(),
        }
    }

    /// Returns the group as of the last committed entry.
    pub(crate) fn group(&self) -> &Group {
        &self.groups.last().expect("the initial group is always present").1
    }

    pub(crate) const fn state(&self) -> &HashedState {
        &self.state
    }

    pub(crate) const fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    pub(crate) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Records that `node` is the leader of `term`, and checks invariant 1.
    pub(crate) fn check_leader(&mut self, node: u64, term: u64) {
        let recorded_leader = *self.leaders.entry(term).or_insert(node);
        assert_eq!(recorded_leader, node, "two leaders in term {term}");
    }

    pub(crate) fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// Records written entries, and checks invariant 2 by induction over their predecessors.
    pub(crate) fn check_written(&mut self, entries: &[Entry], mut previous_term: Option<u64>) {
        for entry in entries {
            let content = (hash_of(&entry.data), previous_term);
            let record = self.written_entries.entry((entry.index, entry.term)).or_insert(content);
            assert_eq!(record.0, content.0, "two entries at {} of term {}", entry.index, entry.term);
            match (record.1, previous_term) {
                (Some(expected), Some(actual)) => assert_eq!(expected, actual, "logs differ before {}", entry.index),
                (None, previous_term) => record.1 = previous_term,
                (Some(_), None) => {}
            }
            previous_term = Some(entry.term);
        }
    }

    /// Records that a member applies `entry`, and checks invariants 3 to 6 and 9. `group` is the new group if the entry
    /// changes it. `holds` returns whether the entry is on a member's disk, or was when that disk was lost.
    pub(crate) fn commit(&mut self, entry: &Entry, group: Option<&Group>, has_entry: impl Fn(u64) -> bool) {
        let position = entry.index as usize;
        let digest = (entry.term, hash_of(&entry.data));
        if let Some(record) = self.committed.get(position - 1) {
            assert_eq!((record.term, record.data), digest, "another entry is committed at {position}");
            let expected_group = self.groups.iter().find(|(index, _)| *index == entry.index).map(|(_, group)| group);
            assert_eq!(expected_group, group, "the membership differs at index {position}");
            return;
        }
        assert_eq!(position, self.committed.len() + 1, "the committed log has a gap");
        assert!(
            self.may_commit(entry, has_entry),
            "entry {position} is committed but not durable on a majority of {:?}",
            self.group()
        );
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            let batch = LogEntryBatch::decode(&entry.data).expect("the entry is a valid batch");
            batch.requests.iter().for_each(|request| self.apply(position as u64, request));
        }
        self.committed.push(CommittedDigest { term: digest.0, data: digest.1, state: self.state.hash() });
        self.groups.extend(group.map(|group| (entry.index, group.clone())));
        if self.committed.len().is_multiple_of(CHECK_INTERVAL) {
            self.check_consistency();
        }
    }

    /// Returns whether a valid quorum has the entry (invariant 3). A leader may not have applied the latest change yet,
    /// but it has applied all earlier ones, and also the latest before it proposes another.
    fn may_commit(&self, entry: &Entry, has_entry: impl Fn(u64) -> bool) -> bool {
        let candidates = if entry.get_entry_type() == EntryType::EntryNormal { 2 } else { 1 };
        self.groups.iter().rev().take(candidates).any(|(_, group)| {
            is_majority(&group.voters, &has_entry)
                && (group.outgoing.is_empty() || is_majority(&group.outgoing, &has_entry))
        })
    }

    fn apply(&mut self, index: u64, request: &Request) {
        let output = namespace::apply(&self.state, request).expect("the state is readable");
        self.commands += 1;
        if let Some(CommandOrigin { session, sequence }) = request.origin {
            if let Some((_, first_reply)) = self.replies.get(&(session, sequence)) {
                self.repeated += 1;
                assert!(output.writes.is_empty(), "{sequence} of {session} is applied twice");
                let is_expired = matches!(
                    output.reply,
                    Err(namespace::Error::SessionExpired { .. } | namespace::Error::BadSequence { .. })
                );
                assert!(
                    is_expired || output.reply == *first_reply,
                    "{sequence} of {session} has two different replies"
                );
            } else {
                self.replies.insert((session, sequence), (index, output.reply.clone()));
            }
        }
        self.state.store(output.writes);
        self.consumers.follow(&self.state, &output.reply);
    }

    /// Checks the consistency of the reference state (invariants 5 and 11).
    pub(crate) fn check_consistency(&self) {
        if query::cluster(&self.state).expect("the state is readable").is_some() {
            invariants::check(self.state.view());
            self.consumers.check(&self.state);
        }
    }

    /// Checks the hash of a member's state at `index` (invariant 4).
    pub(crate) fn check_state(&self, index: u64, state_hash: u64) {
        let expected_hash = index
            .checked_sub(1)
            .map_or(HashedState::default().hash(), |position| self.committed[position as usize].state);
        assert_eq!(expected_hash, state_hash, "the state differs from the reference at index {index}");
    }

    /// Checks that a reply to a client is committed and equals earlier replies (invariants 3 and 6).
    pub(crate) fn check_reply(&mut self, origin: Option<CommandOrigin>, applied_index: u64, outcome: &Outcome) {
        assert!(applied_index <= self.committed(), "a reply was sent before its entry was committed");
        self.acknowledged = self.acknowledged.max(applied_index);
        if let Some(CommandOrigin { session, sequence }) = origin {
            let record = self.replies.get(&(session, sequence));
            let (index, first_reply) = record.expect("an acknowledged operation has been applied");
            assert!(*index <= applied_index, "the reply at index {applied_index} precedes the application at {index}");
            let is_expired =
                matches!(outcome, Err(namespace::Error::SessionExpired { .. } | namespace::Error::BadSequence { .. }));
            assert!(
                is_expired || outcome == first_reply,
                "{sequence} of {session}: expected {first_reply:?}, got {outcome:?}"
            );
        }
    }

    /// Checks the number of lease holders (invariant 7).
    pub(crate) fn check_leases(&self, holders: usize) {
        assert!(holders <= 1, "{holders} members have a lease");
    }

    /// Checks that a read is not stale (invariant 8).
    pub(crate) fn check_read(&mut self, min_index: u64, applied_index: u64) {
        assert!(
            min_index <= applied_index,
            "stale read: index {min_index} was acknowledged, but the state is at {applied_index}"
        );
        self.acknowledged = self.acknowledged.max(applied_index);
    }

    /// Checks the applied index at which a permit allows reads (invariant 10).
    pub(crate) fn check_permit(&self, applied_index: u64) {
        assert_eq!(applied_index, self.committed(), "a permit allows a read behind the commit index");
    }
}
