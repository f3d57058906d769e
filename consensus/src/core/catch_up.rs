//! Limits the messages in flight to a follower whose entries must be read from the disk.
//!
//! The library fills the window of a follower in one step, in which no heartbeat is sent. With full messages, the usual window
//! would also overflow the queue to that follower, and everything would be read again.

use super::Core;

/// The number of messages in flight to a follower that is up to date. Most of them are small.
pub(super) const WINDOW: usize = 256;
/// The same for a follower that is catching up, whose messages have about 1 MiB each.
pub(super) const CATCH_UP_WINDOW: usize = 8;

impl<P, R> Core<P, R> {
    pub(super) fn adjust_windows(&mut self) {
        if !self.is_leader() {
            return;
        }
        let first_cached = self.node.store().first_cached();
        for (_, follower) in self.node.raft.mut_prs().iter_mut() {
            follower.ins.set_cap(if follower.matched + 1 < first_cached { CATCH_UP_WINDOW } else { WINDOW });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use nonpoison::Mutex;
    use raft::eraftpb::{Entry, HardState, Message, MessageType};

    use super::*;
    use crate::core::tests::{CoreFixture, message};
    use crate::group::Group;
    use crate::storage::Storage;
    use crate::tests::{FixedLog, NoSnapshots};

    #[test]
    fn follower_that_needs_the_disk_gets_few_messages_at_a_time() {
        const LAST: u64 = 3 * CATCH_UP_WINDOW as u64;
        let mut fixture = CoreFixture::start(&[1, 2, 3]);
        fixture.become_leader();
        // Each entry fills a message, and none is in memory.
        let entry = |index| Entry { index, term: 1, data: vec![0; 1 << 20].into(), ..Entry::default() };
        let log = Arc::new(FixedLog(Mutex::new((1..=LAST).map(entry).collect())));
        let group = Group::of(&[1, 2, 3]);
        *fixture.core.node.mut_store() =
            Storage::new(log, HardState::default(), group, (0, 0), LAST, Arc::new(NoSnapshots));
        fixture.core.node.raft.raft_log.unstable.offset = LAST + 1;
        fixture.advance();
        fixture.sent(3);

        fixture.receive(&Message { from: 3, index: 1, ..message(MessageType::MsgAppendResponse, 1) });
        let appends = fixture.messages(3, MessageType::MsgAppend);
        assert_eq!(appends.iter().filter(|append| !append.entries.is_empty()).count(), CATCH_UP_WINDOW);
    }
}
