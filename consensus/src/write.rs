//! The writes to the log, and their batching into one sync.

use raft::eraftpb::{Entry, HardState, Message};

use crate::log::LogAppend;

/// The log write for one ready of the library.
#[derive(Debug)]
pub struct LogWrite {
    /// Raft's number of the ready.
    pub number: u64,
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
    /// Whether the write must be durable before `messages` are sent.
    pub sync: bool,
    pub messages: Vec<Message>,
}

/// A batch of writes that share one sync.
#[derive(Debug, Default)]
pub struct LogWriteBatch {
    pub append: LogAppend,
    pub bytes: usize,
    /// Whether there is anything to append.
    pub sync: bool,
    /// The number of the last ready, or 0 if the batch is empty.
    pub number: u64,
    /// The messages to send once `append` is durable (invariant 1 of the crate).
    pub messages: Vec<Message>,
}

impl LogWriteBatch {
    pub fn add(&mut self, write: LogWrite) {
        if let Some(first) = write.entries.first() {
            // New entries may replace earlier ones of the same batch.
            while self.append.entries.pop_if(|entry| entry.index >= first.index).is_some() {}
            self.bytes += write.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
            self.append.entries.extend(write.entries);
        }
        // The term and the vote must be durable. The commit index alone needs no sync, because it is relearned after a
        // restart.
        if write.sync && write.hard_state.is_some() {
            self.append.hard_state = write.hard_state;
        }
        self.sync |= write.sync;
        self.number = write.number;
        self.messages.extend(write.messages);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new leader's entries may arrive before those that they replace are written.
    #[test]
    fn new_entries_replace_tail_of_batch() {
        let entry = |index, term| Entry { index, term, ..Entry::default() };
        let write =
            |number, entries, hard_state, sync| LogWrite { number, entries, hard_state, sync, messages: vec![] };
        let mut batch = LogWriteBatch::default();
        batch.add(write(1, vec![entry(1, 1), entry(2, 1), entry(3, 1)], None, true));
        batch.add(write(2, vec![entry(2, 4)], Some(HardState { term: 4, ..HardState::default() }), true));
        batch.add(write(3, vec![], Some(HardState { term: 4, commit: 2, ..HardState::default() }), false));
        assert_eq!(batch.append.entries, [entry(1, 1), entry(2, 4)]);
        assert_eq!((batch.number, batch.sync), (3, true));
        let hard_state = batch.append.hard_state.expect("the batch has a hard state");
        assert_eq!(
            (hard_state.term, hard_state.commit),
            (4, 0),
            "a change of only the commit index must not be written"
        );
    }
}
