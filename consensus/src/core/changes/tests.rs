//! Tests of membership changes, with several cores in one thread and instantly durable logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::{EntryType, Message};
use types::DiskId;

use super::*;
use crate::group::GroupMember;
use crate::lease::ELECTION_TICKS;
use crate::tests::{FixedLog, NoSnapshots};
use crate::{AppliedState, CoreOutput, CoreSettings, LogStore, RaftRefusal, StageProgress};

const TICK: Duration = Duration::from_millis(50);

struct TestMember {
    core: Core<u64, u64>,
    progress: StageProgress,
    /// The index of the last entry that was output to be applied.
    committed: u64,
    group: Group,
}

/// A group whose messages are delivered instantly, except to and from the members in `partitioned`.
struct TestRaftGroup {
    nodes: BTreeMap<u64, TestMember>,
    partitioned_members: Vec<u64>,
    /// The members that do not apply entries.
    slow_members: Vec<u64>,
    now: Duration,
    replies: Vec<(u64, Result<(), RaftRefusal>)>,
    /// The type of each entry that member 1 has applied, and whether it was empty.
    entry_types: Vec<(EntryType, bool)>,
}

fn member(node: u64) -> GroupMember {
    GroupMember { node, address: format!("127.0.0.1:{node}"), disk: Some(DiskId::from_bytes([node as u8; 16])) }
}

impl TestRaftGroup {
    fn start(voters: &[u64]) -> Self {
        let founders = Group::founding(voters.iter().map(|node| member(*node)).collect());
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            partitioned_members: Vec::new(),
            slow_members: Vec::new(),
            now: Duration::from_secs(1),
            replies: Vec::new(),
            entry_types: Vec::new(),
        };
        voters.iter().for_each(|node| cluster.join(*node, &founders));
        cluster.run_until(|cluster| cluster.leader().is_some());
        cluster
    }

    fn join(&mut self, node: u64, founders: &Group) {
        let settings =
            CoreSettings { node, tick: TICK, truncate_entries: u64::MAX / 2, log_keep: u64::MAX, seed: node };
        let applied = AppliedState::new(founders.clone());
        let log: Arc<dyn LogStore> = Arc::new(FixedLog::default());
        let core = Core::new(settings, self.now, &applied, &log, Arc::new(NoSnapshots)).expect("starts");
        self.nodes.insert(
            node,
            TestMember { core, progress: StageProgress::default(), committed: 0, group: founders.clone() },
        );
    }

    fn leader(&self) -> Option<u64> {
        let active_leader = |(node, member): (&u64, &TestMember)| {
            let raft = &member.core.node.raft;
            (member.core.is_leader() && raft.apply_to_current_term() && !self.partitioned_members.contains(node))
                .then_some(*node)
        };
        self.nodes.iter().find_map(active_leader)
    }

    /// Advances every member by one tick and delivers the resulting messages.
    fn tick(&mut self) {
        self.now += TICK;
        let mut messages: Vec<Message> = Vec::new();
        for _ in 0..20 {
            for message in std::mem::take(&mut messages) {
                let is_dropped =
                    self.partitioned_members.contains(&message.to) || self.partitioned_members.contains(&message.from);
                if let Some(node) = self.nodes.get_mut(&message.to).filter(|_| !is_dropped) {
                    node.core.step(self.now, message);
                }
            }
            for (id, node) in &mut self.nodes {
                if !self.slow_members.contains(id) {
                    node.progress.applied = node.committed;
                }
                node.core.advance(self.now, node.progress, |_| 0);
                let mut outputs = Vec::new();
                node.core.take_outputs(&mut outputs);
                for output in outputs {
                    match output {
                        CoreOutput::Send(new_messages) => messages.extend(new_messages),
                        CoreOutput::Write(write) => {
                            node.progress.written = write.number;
                            messages.extend(write.messages);
                        }
                        CoreOutput::Apply(entries) => {
                            for committed in entries {
                                node.committed = committed.entry.index;
                                let kind = committed.entry.get_entry_type();
                                if *id == 1 {
                                    self.entry_types.push((kind, committed.entry.data.is_empty()));
                                }
                                if let Some(group) = committed.group {
                                    node.group = group;
                                }
                                self.replies.extend(committed.waiters.iter().map(|waiter| (waiter.ticket, Ok(()))));
                            }
                        }
                        CoreOutput::Refused(ticket, refusal) => self.replies.push((ticket, Err(refusal))),
                        CoreOutput::Truncatable(_) | CoreOutput::Truncate { .. } => {}
                        other => panic!("node {id}: {other:?}"),
                    }
                }
            }
        }
    }

    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..2000 {
            if condition(self) {
                return;
            }
            self.tick();
        }
        panic!("the condition did not hold within 2000 ticks");
    }

    fn change(&mut self, change: &MembershipChange, ticket: u64) -> Result<(), ChangeError> {
        let leader = self.leader().expect("the group has a leader");
        let now = self.now;
        self.nodes.get_mut(&leader).expect("the member exists").core.change(now, change, || ticket)
    }

    fn has_voters(&self, voters: &[u64]) -> bool {
        let agrees = |node: &TestMember| node.group.voters == voters && node.group.outgoing.is_empty();
        voters.iter().all(|node| self.nodes.get(node).is_some_and(agrees))
    }
}

/// Checks invariant 3 of `group`: a new member starts as a learner, and is promoted automatically.
#[test]
fn added_member_is_promoted_after_catching_up() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let founders = Group::founding([1, 2, 3].map(member).to_vec());
    cluster.partitioned_members = vec![4];
    cluster.join(4, &founders);
    assert_eq!(cluster.change(&MembershipChange::Add(member(4)), 7), Ok(()));
    cluster.run_until(|cluster| cluster.replies.contains(&(7, Ok(()))));
    (0..50).for_each(|_| cluster.tick());
    assert_eq!(cluster.nodes[&1].group.learners, [4], "a learner without the log must not be promoted");
    assert_eq!(cluster.nodes[&1].group.member(4), Some(&member(4)));
    cluster.partitioned_members.clear();
    cluster.run_until(|cluster| cluster.has_voters(&[1, 2, 3, 4]));
    // Adding the same member again is harmless, but its id cannot be used with another directory.
    assert_eq!(cluster.change(&MembershipChange::Add(member(4)), 8), Ok(()));
    let other_disk = GroupMember { disk: Some(DiskId::from_bytes([99; 16])), ..member(4) };
    assert_eq!(cluster.change(&MembershipChange::Add(other_disk), 9), Err(ChangeError::Taken(4)));
    cluster.run_until(|cluster| cluster.replies.contains(&(8, Ok(()))));
}

/// After a snapshot the leader probes a member until it has an entry to send, and a cluster may be idle for days.
#[test]
fn probed_learner_with_full_log_is_promoted() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let founders = Group::founding([1, 2, 3].map(member).to_vec());
    cluster.join(4, &founders);
    assert_eq!(cluster.change(&MembershipChange::Add(member(4)), 7), Ok(()));
    let leader = cluster.leader().expect("the group has a leader");
    for _ in 0..100 {
        cluster.tick();
        let raft = &mut cluster.nodes.get_mut(&leader).expect("the member exists").core.node.raft;
        if let Some(progress) = raft.mut_prs().get_mut(4) {
            progress.state = ProgressState::Probe;
        }
    }
    assert!(cluster.has_voters(&[1, 2, 3, 4]));
}

/// Checks invariant 2 of `group`, and that a member can be removed while it is down.
#[test]
fn dead_member_is_removed_and_its_id_is_not_reused() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let dead_node = cluster.leader().expect("the group has a leader") % 3 + 1;
    cluster.partitioned_members = vec![dead_node];
    (0..2 * ALIVE_TICKS).for_each(|_| cluster.tick());
    assert_eq!(cluster.change(&MembershipChange::Remove(dead_node), 7), Ok(()));
    let remaining_voters: Vec<u64> = (1..=3).filter(|node| *node != dead_node).collect();
    cluster.run_until(|cluster| cluster.has_voters(&remaining_voters));
    assert_eq!(cluster.nodes[&remaining_voters[0]].group.removed, [dead_node]);
    assert_eq!(cluster.nodes[&remaining_voters[0]].group.member(dead_node), None);
    assert_eq!(cluster.change(&MembershipChange::Add(member(dead_node)), 8), Err(ChangeError::Removed(dead_node)));
    assert_eq!(cluster.change(&MembershipChange::Remove(dead_node), 8), Err(ChangeError::NotMember(dead_node)));
    let leader = cluster.leader().expect("the group has a leader");
    assert_eq!(cluster.change(&MembershipChange::Remove(leader), 8), Err(ChangeError::IsLeader(leader)));
}

/// The remaining live voters must form a majority.
#[test]
fn change_that_would_lose_quorum_is_refused() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let leader = cluster.leader().expect("the group has a leader");
    let live_node = leader % 3 + 1;
    let dead_node = (leader + 1) % 3 + 1;
    cluster.partitioned_members = vec![dead_node];
    (0..2 * ALIVE_TICKS).for_each(|_| cluster.tick());
    let mut voters = vec![leader, dead_node];
    voters.sort_unstable();
    let expected_error = ChangeError::NoQuorum { voters, live: vec![leader], needed: 2 };
    assert_eq!(cluster.change(&MembershipChange::Remove(live_node), 7), Err(expected_error));
    assert!(cluster.has_voters(&[1, 2, 3]), "a refused change must have no effect");
}

/// The library turns a concurrent change into an empty entry, which must not be reported as a success.
#[test]
fn concurrent_change_is_refused() {
    let mut cluster = TestRaftGroup::start(&[1]);
    assert_eq!(cluster.change(&MembershipChange::Add(member(2)), 7), Ok(()));
    assert_eq!(cluster.change(&MembershipChange::Add(member(3)), 8), Err(ChangeError::Pending));
    // Bypass the check, like a leader that does not know of the first change.
    let core = &mut cluster.nodes.get_mut(&1).expect("the member exists").core;
    let second_change = Group::of(&[1]).propose(1, &MembershipChange::Add(member(3))).expect("the change is valid");
    core.node.propose_conf_change(Vec::new(), second_change).expect("the library accepts the proposal");
    let index = core.node.raft.raft_log.last_index();
    let term = core.node.raft.term;
    let waiters = vec![Waiter { requests: 0, ticket: 8 }];
    core.pending_entries.push_back(PendingEntry { index, term, waiters, requests: 0, change: true });
    cluster.entry_types.clear();
    cluster.run_until(|cluster| cluster.replies.len() == 2);
    assert_eq!(cluster.replies, [(8, Err(RaftRefusal::Busy)), (7, Ok(()))]);
    assert_eq!(cluster.entry_types, [(EntryType::EntryConfChangeV2, false), (EntryType::EntryNormal, true)]);
    assert_eq!(cluster.nodes[&1].group.learners, [2]);
}

/// The library leaves a joint configuration with an empty entry of the configuration change type.
#[test]
fn empty_entry_that_leaves_joint_consensus_is_applied() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let leader = cluster.leader().expect("the group has a leader");
    cluster.entry_types.clear();
    let removed_node = leader % 3 + 1;
    assert_eq!(cluster.change(&MembershipChange::Remove(removed_node), 7), Ok(()));
    let remaining_voters: Vec<u64> = (1..=3).filter(|node| *node != removed_node).collect();
    cluster.run_until(|cluster| cluster.has_voters(&remaining_voters));
    if removed_node != 1 {
        let changes = cluster.entry_types.iter().filter(|(kind, _)| *kind == EntryType::EntryConfChangeV2);
        assert_eq!(changes.map(|(_, empty)| *empty).collect::<Vec<_>>(), [false, true]);
    }
}

/// A member whose disk has stalled transfers its leadership and does not campaign.
#[test]
fn stalled_member_gives_up_and_avoids_leadership() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let stalled_node = cluster.leader().expect("the group has a leader");
    let now = cluster.now;
    cluster.nodes.get_mut(&stalled_node).expect("the member exists").core.set_stalled(now, true);
    cluster.run_until(|cluster| cluster.leader().is_some_and(|leader| leader != stalled_node));
    // Isolate the leader. Of the two remaining members, only the healthy one campaigns.
    for _ in 0..3 {
        let leader = cluster.leader().expect("the group has a leader");
        cluster.partitioned_members = vec![leader];
        cluster.run_until(|cluster| cluster.leader().is_some());
        assert_ne!(cluster.leader(), Some(stalled_node));
        cluster.partitioned_members.clear();
        cluster.run_until(|cluster| cluster.leader().is_some());
    }
}

/// Returns a group, its leader, and the preferred transfer target. The target has an unapplied membership change, as is
/// common after a restart.
fn with_slow_target() -> (TestRaftGroup, u64, u64) {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    let leader = cluster.leader().expect("the group has a leader");
    let target = (1..=3).rfind(|node| *node != leader).expect("the group has a follower");
    cluster.slow_members = vec![target];
    assert_eq!(cluster.change(&MembershipChange::Record(vec![(1, "elsewhere".to_owned())]), 7), Ok(()));
    cluster.run_until(|cluster| {
        cluster.replies.contains(&(7, Ok(()))) && cluster.nodes[&target].committed == cluster.nodes[&leader].committed
    });
    (cluster, leader, target)
}

#[test]
fn transfer_falls_back_to_another_member() {
    let (mut cluster, leader, target) = with_slow_target();
    let now = cluster.now;
    cluster.nodes.get_mut(&leader).expect("the member exists").core.transfer(now, None);
    cluster.run_until(|cluster| cluster.leader().is_some_and(|current| current != leader));
    assert_ne!(cluster.leader(), Some(target));
}

/// The library sends its request only once, when the target cannot act on it yet.
#[test]
fn transfer_is_retried_until_target_is_ready() {
    let (mut cluster, leader, target) = with_slow_target();
    let now = cluster.now;
    cluster.nodes.get_mut(&leader).expect("the member exists").core.transfer(now, Some(target));
    (0..ELECTION_TICKS).for_each(|_| cluster.tick());
    assert_eq!(cluster.leader(), Some(leader));
    cluster.slow_members.clear();
    cluster.run_until(|cluster| cluster.leader() == Some(target));
}

/// After the timeout, the leader stays in office and accepts proposals again.
#[test]
fn unsuccessful_transfer_times_out() {
    let (mut cluster, leader, target) = with_slow_target();
    let now = cluster.now;
    cluster.nodes.get_mut(&leader).expect("the member exists").core.transfer(now, Some(target));
    (0..4 * ELECTION_TICKS).for_each(|_| cluster.tick());
    assert_eq!(cluster.leader(), Some(leader));
    let other = 6 - leader - target;
    assert_eq!(cluster.change(&MembershipChange::Remove(other), 8), Ok(()));
}

/// The commit index in a heartbeat never exceeds what the member has acknowledged.
#[test]
fn loss_of_acknowledged_entries_is_detected() {
    let founders = Group::of(&[1, 2, 3]);
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    cluster.nodes.clear();
    cluster.join(1, &founders);
    let core = &mut cluster.nodes.get_mut(&1).expect("the member exists").core;
    let heartbeat = |commit| Message {
        msg_type: raft::eraftpb::MessageType::MsgHeartbeat,
        from: 2,
        to: 1,
        term: 4,
        commit,
        ..Message::default()
    };
    core.step(cluster.now, heartbeat(0));
    core.step(cluster.now, heartbeat(9));
    let mut outputs = Vec::new();
    core.take_outputs(&mut outputs);
    assert!(matches!(outputs[..], [CoreOutput::Lost { last: 0, acknowledged: 9 }]), "{outputs:?}");
}

#[test]
fn members_await_apply_during_a_change() {
    let mut cluster = TestRaftGroup::start(&[1, 2, 3]);
    cluster.nodes.values_mut().for_each(|node| node.progress.formatted = true);
    cluster.tick();
    let awaiting_count =
        |cluster: &TestRaftGroup| cluster.nodes.values().filter(|node| node.core.awaits_apply()).count();
    assert_eq!(awaiting_count(&cluster), 0);
    cluster.slow_members = vec![1, 2, 3];
    assert_eq!(cluster.change(&MembershipChange::Add(member(4)), 7), Ok(()));
    cluster.tick();
    assert_eq!(awaiting_count(&cluster), 3);
    cluster.slow_members.clear();
    cluster.tick();
    assert_eq!(awaiting_count(&cluster), 0);
}
