//! Three cores whose time stands still, so that no heartbeat is sent.

use namespace::command::{CommandOrigin, Noop, SetSupergroup};
use raft::eraftpb::Message;
use types::{Sequence, SessionId, Timestamp};

use super::*;
use crate::core::tests::CoreFixture;
use crate::{CoreOutput, Proposal};

/// Members 1 to 3, of which the first leads.
struct Trio(Vec<CoreFixture>);

impl Trio {
    fn start() -> Self {
        let mut trio = Self((1..=3).map(|node| CoreFixture::as_member(node, &[1, 2, 3], node)).collect());
        trio.0.iter_mut().for_each(|member| member.core.votes_from = member.now);
        trio.0[0].core.node.campaign().expect("it is a voter");
        trio.settle();
        assert_eq!(trio.applied(), [1, 1, 1], "case 2");
        trio
    }

    /// Delivers messages until none are left, and returns their number.
    fn settle(&mut self) -> usize {
        let mut delivered = 0;
        loop {
            let before: Vec<_> = self.0.iter().map(|member| member.progressed).collect();
            let messages: Vec<Message> = self.0.iter_mut().flat_map(run_threads).collect();
            if messages.is_empty() && self.0.iter().map(|member| member.progressed).eq(before) {
                return delivered;
            }
            delivered += messages.len();
            messages.iter().for_each(|message| self.0[message.to as usize - 1].receive(message));
        }
    }

    /// Commits a command, and returns the number of messages.
    fn commit(&mut self, origin: Option<CommandOrigin>, command: Command) -> usize {
        let request = Request { time: Timestamp::from_nanos(1), origin, command, principal: None, relay: None };
        self.0[0].core.submit(Proposal { requests: vec![request], ticket: 1 });
        self.settle()
    }

    fn applied(&self) -> Vec<u64> {
        self.0.iter().map(|member| member.progressed.applied).collect()
    }
}

/// Writes and applies all that the core has put out, and returns its messages.
fn run_threads(member: &mut CoreFixture) -> Vec<Message> {
    member.turn();
    let mut progressed = member.progressed;
    let applied = member.extract(|output| match output {
        CoreOutput::Apply(entries) => Some(entries.drain(..).map(|committed| committed.entry.index).collect()),
        _ => None,
    });
    progressed.applied = applied.last().copied().unwrap_or(progressed.applied);
    progressed.written = member.core.last_submitted;
    member.progressed = progressed;
    member.extract(|output| match output {
        CoreOutput::Send(messages) => Some(std::mem::take(messages)),
        CoreOutput::Write(write) => Some(std::mem::take(&mut write.messages)),
        _ => None,
    })
}

const CLIENT: Option<CommandOrigin> = Some(CommandOrigin { session: SessionId::new(1), sequence: Sequence::new(1) });

#[test]
fn commit_takes_four_messages() {
    let mut trio = Trio::start();
    for index in 2..10 {
        assert_eq!(trio.commit(CLIENT, Noop.into()), 4);
        assert_eq!(trio.applied(), [index, index - 1, index - 1]);
    }
}

/// Case 1.
#[test]
fn read_at_a_follower_does_not_wait_for_a_heartbeat() {
    let mut trio = Trio::start();
    // The first read gives the leader its lease.
    trio.0[0].read(4);
    trio.settle();
    trio.commit(CLIENT, Noop.into());
    trio.0[1].read(5);
    assert_eq!((trio.settle(), trio.0[1].readable(), trio.applied()), (4, vec![5], vec![2, 2, 1]));
    // A member that knows the commit index gets only the reply.
    trio.0[1].read(6);
    assert_eq!((trio.settle(), trio.0[1].readable()), (2, vec![6]));
}

/// Case 3.
#[test]
fn urgent_requests_are_applied_everywhere_at_once() {
    let mut trio = Trio::start();
    trio.commit(None, Noop.into());
    assert_eq!(trio.applied(), [2, 2, 2]);
    trio.commit(CLIENT, SetSupergroup { gid: Some(7) }.into());
    assert_eq!(trio.applied(), [3, 3, 3]);
    assert_eq!(trio.commit(CLIENT, Noop.into()), 4);
}
