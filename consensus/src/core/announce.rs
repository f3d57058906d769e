//! Decides when the leader sends its commit index to the other members.
//!
//! Usually the index travels with the next append or heartbeat, which halves the messages of a commit. It is sent at once:
//! 1. to a member that has a read waiting for it;
//! 2. for the first entry of a term, and for changes of the group;
//! 3. for requests whose effect members use without a read index, such as keys, datanodes and policies.

use namespace::command::{Command, Request};

use super::Core;

/// Returns whether members need the effect of a request without waiting for a heartbeat (case 3).
pub(super) fn is_urgent(request: &Request) -> bool {
    request.origin.is_none()
        || matches!(
            request.command,
            Command::User(_) | Command::PutAccessKey(_) | Command::RemoveAccessKey(_) | Command::SetSupergroup(_)
        )
}

impl<P, R> Core<P, R> {
    /// Makes the library broadcast each commit until the last urgent entry is committed.
    pub(super) fn update_commit_broadcast(&mut self) {
        self.node.skip_bcast_commit(self.node.raft.raft_log.committed >= self.last_urgent);
    }

    /// Sends the commit index to a member that may not know that `index` is committed (case 1).
    pub(super) fn announce_commit(&mut self, member: u64, index: u64) {
        let is_behind = self.node.raft.prs().get(member).is_some_and(|progress| progress.committed_index < index);
        if is_behind && self.is_leader() {
            self.node.raft.send_append(member);
        }
    }
}

#[cfg(test)]
mod tests;
