//! Tests of commit announcements on three cores. The clock is stopped, so no heartbeat is sent.

use namespace::command::{CommandOrigin, Noop, SetSupergroup};
use raft::eraftpb::Message;
use types::{Sequence, SessionId, Timestamp};

use super::*;
use crate::core::tests::CoreFixture;
use crate::{CoreOutput, Proposal};

/// Members 1 to 3, with member 1 as the leader.
struct ThreeMemberGroup(Vec<CoreFixture>);

impl ThreeMemberGroup {
    fn start() -> Self {
        let mut group = Self((1..=3).map(|node| CoreFixture::as_member(node, &[1, 2, 3], node)).collect());
        group.0.iter_mut().for_each(|member| member.core.votes_from = member.now);
        group.0[0].core.node.campaign().expect("member 1 is a voter");
        group.deliver_all();
        assert_eq!(group.applied(), [1, 1, 1], "the first entry of a term must be applied everywhere (case 2)");
        group
    }

    /// Delivers messages until none are left, and returns their number.
    fn deliver_all(&mut self) -> usize {
        let mut delivered = 0;
        loop {
            let before: Vec<_> = self.0.iter().map(|member| member.progress).collect();
            let messages: Vec<Message> = self.0.iter_mut().flat_map(run_threads).collect();
            if messages.is_empty() && self.0.iter().map(|member| member.progress).eq(before) {
                return delivered;
            }
            delivered += messages.len();
            messages.iter().for_each(|message| self.0[message.to as usize - 1].receive(message));
        }
    }

    /// Commits a command, and returns the number of messages.
    fn commit(&mut self, origin: Option<CommandOrigin>, command: Command) -> usize {
        let request = Request {
            time: Timestamp::from_nanos(1),
            origin,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        };
        self.0[0].core.submit(Proposal { requests: request.into(), ticket: 1 });
        self.deliver_all()
    }

    fn applied(&self) -> Vec<u64> {
        self.0.iter().map(|member| member.progress.applied).collect()
    }
}

/// Completes all writes and applies that the core has requested, and returns its outgoing messages.
fn run_threads(member: &mut CoreFixture) -> Vec<Message> {
    member.advance();
    let mut progress = member.progress;
    let applied = member.extract(|output| match output {
        CoreOutput::Apply(entries) => Some(entries.drain(..).map(|committed| committed.entry.index).collect()),
        _ => None,
    });
    progress.applied = applied.last().copied().unwrap_or(progress.applied);
    progress.written = member.core.last_submitted;
    member.progress = progress;
    member.extract(|output| match output {
        CoreOutput::Send(messages) => Some(std::mem::take(messages)),
        CoreOutput::Write(write) => Some(std::mem::take(&mut write.messages)),
        _ => None,
    })
}

const CLIENT: Option<CommandOrigin> = Some(CommandOrigin { session: SessionId::new(1), sequence: Sequence::new(1) });

#[test]
fn commit_takes_four_messages() {
    let mut group = ThreeMemberGroup::start();
    for index in 2..10 {
        assert_eq!(group.commit(CLIENT, Noop.into()), 4);
        assert_eq!(group.applied(), [index, index - 1, index - 1]);
    }
}

/// Checks case 1 of the module documentation.
#[test]
fn read_at_a_follower_does_not_wait_for_a_heartbeat() {
    let mut group = ThreeMemberGroup::start();
    // The first read gives the leader its lease.
    group.0[0].read(4);
    group.deliver_all();
    group.commit(CLIENT, Noop.into());
    group.0[1].read(5);
    assert_eq!((group.deliver_all(), group.0[1].readable(), group.applied()), (4, vec![5], vec![2, 2, 1]));
    // A member that knows the commit index gets only the reply.
    group.0[1].read(6);
    assert_eq!((group.deliver_all(), group.0[1].readable()), (2, vec![6]));
}

/// Checks case 3 of the module documentation.
#[test]
fn urgent_requests_are_applied_everywhere_at_once() {
    let mut group = ThreeMemberGroup::start();
    group.commit(None, Noop.into());
    assert_eq!(group.applied(), [2, 2, 2]);
    group.commit(CLIENT, SetSupergroup { gid: Some(7) }.into());
    assert_eq!(group.applied(), [3, 3, 3]);
    assert_eq!(group.commit(CLIENT, Noop.into()), 4);
}
