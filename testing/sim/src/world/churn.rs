//! Simulates an operator who changes the membership and retries until each change is done.
//!
//! New members start with an empty disk and a new id, and are promoted when they have caught up. Members are removed,
//! including the leader after a leadership transfer, and a member whose disk is lost is replaced. A removed member
//! learns of its removal from the next member that it contacts, and stops permanently. All this runs concurrently with
//! crashes, pauses and partitions.

use std::collections::BTreeSet;

use consensus::{Group, GroupMember, MembershipChange};
use types::DiskId;

use super::{SimEvent, Simulation};
use crate::member::RaftThreadInput;
use crate::seeded_rng::SeededRng;

/// The range of the interval between two actions of the operator, in microseconds.
const ACTION_INTERVAL: (u64, u64) = (50_000, 300_000);
/// The maximum number of members.
const MAX_MEMBERS: usize = 7;
/// The number of voters below which no healthy member is removed.
const MIN_VOTERS: usize = 3;

/// The simulated operator and its unfinished changes.
#[derive(Debug)]
pub(super) struct SimOperator {
    /// A separate generator, so that the operator does not affect the runs of seeds without churn.
    rng: SeededRng,
    /// The probability of starting a change at each action, per million.
    change_probability: u64,
    joining: BTreeSet<u64>,
    leaving: BTreeSet<u64>,
}

impl SimOperator {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed ^ 0x6f70_6572_6174_6f72);
        let change_probability = rng.one_of(&[0, 50_000, 150_000, 400_000]);
        Self { rng, change_probability, joining: BTreeSet::new(), leaving: BTreeSet::new() }
    }

    /// Returns whether this run has membership changes.
    pub(super) const fn is_enabled(&self) -> bool {
        self.change_probability > 0
    }

    /// Returns whether all started changes are done.
    pub(super) fn is_idle(&self) -> bool {
        self.joining.is_empty() && self.leaving.is_empty()
    }

    pub(super) fn describe_pending(&self) -> String {
        format!("joining {:?}, leaving {:?}", self.joining, self.leaving)
    }

    /// Drops the changes that `group` shows as done.
    fn drop_finished(&mut self, group: &Group) {
        self.joining.retain(|node| group.member(*node).is_none());
        self.leaving.retain(|node| !group.removed.contains(node));
    }
}

impl Simulation {
    pub(super) fn churn(&mut self) {
        let delay = self.operator.rng.micros(ACTION_INTERVAL.0, ACTION_INTERVAL.1);
        self.schedule_after(delay, SimEvent::Churn);
        let group = self.oracle.group().clone();
        self.operator.drop_finished(&group);
        if self.operator.is_idle() {
            if self.injects_faults
                && self.is_settled(&group)
                && self.operator.rng.happens(self.operator.change_probability)
            {
                self.begin_change(&group);
            }
            return;
        }
        let removal = self.operator.leaving.first().copied().map(MembershipChange::Remove);
        let addition = || self.operator.joining.first().copied().map(|node| MembershipChange::Add(group_member(node)));
        if let Some(change) = removal.or_else(addition) {
            self.request_change(change);
        }
    }

    /// Returns whether all members have persisted the last change. A member that has not persisted it still uses the
    /// old group, in which a removed member and a lost disk would be two failures.
    fn is_settled(&self, group: &Group) -> bool {
        let mut members = self.members.iter().filter(|member| !member.retired && group.member(member.id).is_some());
        group.outgoing.is_empty() && members.all(|member| member.store.persisted() >= group.changed)
    }

    fn begin_change(&mut self, group: &Group) {
        let rng = &mut self.operator.rng;
        let victim = rng.one_of(&group.voters);
        match rng.below(3) {
            0 if group.members.len() < MAX_MEMBERS => self.join(),
            1 if group.voters.len() > MIN_VOTERS => drop(self.operator.leaving.insert(victim)),
            2 if group.voters.len() >= MIN_VOTERS && group.members.len() < MAX_MEMBERS => {
                self.trace(|_| format!("the disk of member {victim} is lost"));
                self.retire(victim);
                self.operator.leaving.insert(victim);
                self.join();
            }
            _ => {}
        }
    }

    /// Starts a new member with an empty disk. It does not belong to the group yet.
    fn join(&mut self) {
        let member = self.members.len() as u64 + 1;
        let founders: Vec<u64> = (1..=self.plan.members).collect();
        self.members.push(crate::member::SimMember::new(member, &founders));
        self.operator.joining.insert(member);
        self.stats.joined += 1;
        self.start(member);
    }

    /// Submits a change to the current leader, if there is one. The result shows in the committed group.
    fn request_change(&mut self, change: MembershipChange) {
        let Some(leader) = self.current_leader() else { return };
        self.trace(|_| format!("member {leader} receives the request {change:?}"));
        let input = if change == MembershipChange::Remove(leader) {
            RaftThreadInput::Transfer
        } else {
            RaftThreadInput::Change(change)
        };
        self.input(leader, input);
    }

    /// Stops a member permanently. Its disk is kept only for the durability checks of the oracle.
    pub(super) fn retire(&mut self, member: u64) {
        let node = self.member(member);
        node.running = None;
        node.retired = true;
        self.stats.retired += 1;
        self.trace(|_| format!("member {member} is retired"));
    }

    /// Returns whether `member` rejects messages from `from` as removed. If the rejection can reach `from`, that member
    /// retires.
    pub(super) fn is_refused(&mut self, member: u64, from: u64) -> bool {
        let is_removed = self.member(member).store.applied().group.removed.contains(&from);
        if is_removed && self.network.is_open(member, from) && self.members[from as usize - 1].running.is_some() {
            self.retire(from);
        }
        is_removed
    }
}

fn group_member(node: u64) -> GroupMember {
    GroupMember { node, address: String::new(), disk: Some(DiskId::from_bytes([node as u8; 16])) }
}
