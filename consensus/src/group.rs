//! The membership of the Raft group at a log index, and its changes.
//!
//! 1. The group changes only through log entries. The initial group is the same on every member.
//! 2. The id of a removed member is never reused.
//! 3. Only one change runs at a time. A member joins as a learner and is promoted when it has caught up. Every change
//!    of the voters uses joint consensus.

use minicbor::{Decode, Encode};
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState};
use types::DiskId;

/// The maximum number of members. More would improve neither latency nor availability.
const MAX_MEMBERS: usize = 9;

/// A namenode that belongs to the group, whether it votes or not.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupMember {
    #[n(0)]
    pub node: u64,
    /// The address of the member. Empty until a leader has recorded it.
    #[n(1)]
    pub address: String,
    /// The id of the member's directory, without which a node is not this member. `None` if it was formatted without
    /// one.
    #[n(2)]
    pub disk: Option<DiskId>,
}

/// The members of the Raft group and their roles.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Group {
    #[n(0)]
    pub voters: Vec<u64>,
    #[n(1)]
    pub learners: Vec<u64>,
    /// The voters before the change in progress. A majority of them is required too.
    #[n(2)]
    pub outgoing: Vec<u64>,
    /// Outgoing voters that are learners after the change.
    #[n(3)]
    pub learners_next: Vec<u64>,
    #[n(4)]
    pub auto_leave: bool,
    /// All members, sorted by id.
    #[n(5)]
    pub members: Vec<GroupMember>,
    /// The ids of removed members, which are never reused (invariant 2).
    #[n(6)]
    pub removed: Vec<u64>,
    /// The index of the last change.
    #[n(7)]
    pub changed: u64,
}

/// A membership change that a leader can propose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a learner, which is promoted once it has caught up.
    Add(GroupMember),
    Remove(u64),
    Promote(u64),
    /// Updates the addresses of members.
    Record(Vec<(u64, String)>),
}

/// The reason why a change was not proposed. The change has no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this member is not the leader")]
    NotLeader,
    #[error("another membership change is in progress, or the leader was just elected; try again")]
    Pending,
    #[error("node {0} is already a member, with another directory")]
    Taken(u64),
    #[error("node {0} was removed, and its id cannot be reused; join with a new directory")]
    Removed(u64),
    #[error("node {0} is not a member")]
    NotMember(u64),
    #[error("node {0} is the leader; transfer leadership first")]
    IsLeader(u64),
    #[error("the limit of {MAX_MEMBERS} members is reached")]
    Full,
    #[error("of the voters {voters:?} only {live:?} would be alive, but {needed} are needed; bring others back first")]
    NoQuorum { voters: Vec<u64>, live: Vec<u64>, needed: usize },
}

impl Group {
    /// Returns the initial group of a cluster, in which all members vote (invariant 1).
    pub fn founding(members: Vec<GroupMember>) -> Self {
        let voters = members.iter().map(|member| member.node).collect();
        Self { voters, members, ..Self::default() }
    }

    /// Returns a group of voters without addresses and directory ids.
    pub fn of(voters: &[u64]) -> Self {
        let member = |node: &u64| GroupMember { node: *node, address: String::new(), disk: None };
        Self::founding(voters.iter().map(member).collect())
    }

    pub fn member(&self, node: u64) -> Option<&GroupMember> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Returns whether `node` is a voter, and during a change also was one before it.
    pub fn votes(&self, node: u64) -> bool {
        self.voters.contains(&node) && (self.outgoing.is_empty() || self.outgoing.contains(&node))
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            voters_outgoing: self.outgoing.clone(),
            learners_next: self.learners_next.clone(),
            auto_leave: self.auto_leave,
            ..ConfState::default()
        }
    }

    /// Returns the group after the change at `index`, which has produced `state` and carries the members in `updated_members`.
    pub(crate) fn after(&self, index: u64, state: ConfState, updated_members: Vec<GroupMember>) -> Self {
        let sorted = |mut nodes: Vec<u64>| {
            nodes.sort_unstable();
            nodes
        };
        let mut group = Self {
            voters: sorted(state.voters),
            learners: sorted(state.learners),
            outgoing: sorted(state.voters_outgoing),
            learners_next: sorted(state.learners_next),
            auto_leave: state.auto_leave,
            members: self.members.clone(),
            removed: self.removed.clone(),
            changed: index,
        };
        for member in updated_members {
            group.members.retain(|existing_member| existing_member.node != member.node);
            group.members.push(member);
        }
        let has_role = |node: u64| {
            [&group.voters, &group.learners, &group.outgoing, &group.learners_next]
                .iter()
                .any(|list| list.contains(&node))
        };
        let (mut members, removed_members): (Vec<GroupMember>, Vec<GroupMember>) =
            std::mem::take(&mut group.members).into_iter().partition(|member| has_role(member.node));
        members.sort_by_key(|member| member.node);
        group.members = members;
        group.removed.extend(removed_members.iter().map(|member| member.node));
        group.removed.sort_unstable();
        group
    }

    /// Validates a change against this group, and builds the entry for the leader `proposer`.
    pub(crate) fn propose(&self, proposer: u64, change: &MembershipChange) -> Result<ConfChangeV2, ChangeError> {
        use ConfChangeTransition::{Auto, Implicit};
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let (kind, node, transition, updated_members) = match change {
            MembershipChange::Add(member) if self.removed.contains(&member.node) => {
                return Err(ChangeError::Removed(member.node));
            }
            MembershipChange::Add(member) => match self.member(member.node) {
                Some(existing_member) if existing_member.disk != member.disk => {
                    return Err(ChangeError::Taken(member.node));
                }
                Some(_) => {
                    return self
                        .propose(proposer, &MembershipChange::Record(vec![(member.node, member.address.clone())]));
                }
                None if self.members.len() >= MAX_MEMBERS => return Err(ChangeError::Full),
                None => (AddLearnerNode, member.node, Auto, vec![member.clone()]),
            },
            MembershipChange::Promote(node) if self.learners.contains(node) => (AddNode, *node, Implicit, vec![]),
            MembershipChange::Remove(node) if *node == proposer => return Err(ChangeError::IsLeader(*node)),
            MembershipChange::Remove(node) if self.voters.contains(node) => (RemoveNode, *node, Implicit, vec![]),
            MembershipChange::Remove(node) if self.learners.contains(node) => (RemoveNode, *node, Auto, vec![]),
            MembershipChange::Promote(node) | MembershipChange::Remove(node) => {
                return Err(ChangeError::NotMember(*node));
            }
            // Adding an existing voter is a no-op for the library, so the entry only carries the addresses.
            MembershipChange::Record(addresses) => (AddNode, proposer, Auto, self.with_addresses(addresses)),
        };
        let single = ConfChangeSingle { change_type: kind, node_id: node, ..ConfChangeSingle::default() };
        let context = encode(&updated_members).into();
        let mut change = ConfChangeV2 { changes: vec![single].into(), context, ..ConfChangeV2::default() };
        change.set_transition(transition);
        Ok(change)
    }

    fn with_addresses(&self, addresses: &[(u64, String)]) -> Vec<GroupMember> {
        let with_address = |(node, address): &(u64, String)| {
            let member = self.member(*node)?;
            Some(GroupMember { address: address.clone(), ..member.clone() })
        };
        addresses.iter().filter_map(with_address).collect()
    }

    /// Returns the voters after `change` has completed.
    pub(crate) fn voters_after(&self, change: &MembershipChange) -> Vec<u64> {
        let mut voters = self.voters.clone();
        match change {
            MembershipChange::Remove(removed_node) => voters.retain(|node| node != removed_node),
            MembershipChange::Promote(node) => voters.push(*node),
            MembershipChange::Add(_) | MembershipChange::Record(_) => {}
        }
        voters
    }
}

fn encode(updated_members: &[GroupMember]) -> Vec<u8> {
    let mut bytes = Vec::new();
    minicbor::encode(updated_members, &mut bytes).expect("writing to memory does not fail");
    bytes
}

/// Decodes a membership change and the members that it carries. Returns `None` if it is malformed.
pub(crate) fn read(data: &[u8]) -> Option<(ConfChangeV2, Vec<GroupMember>)> {
    // The library's own entry, which ends a joint change, is empty.
    let change = ConfChangeV2::parse_from_bytes(data).ok()?;
    let updated_members =
        if change.context.is_empty() { Vec::new() } else { minicbor::decode(&change.context).ok()? };
    Some((change, updated_members))
}

#[cfg(test)]
mod tests;
