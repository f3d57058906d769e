//! Decides which records may be sent while others are in flight.
//!
//! 1. A record is sent only after all earlier ones of its key are acknowledged, or together with them.
//! 2. A tree record stands for many keys, so the same holds between it and every other record.
//! 3. Records leave the window in their order. The first one is therefore the position to store.

use std::collections::{HashSet, VecDeque};

use client::objects::notification::DeliveryPosition;
use event_targets::EventRecord;

#[derive(Debug, Clone)]
pub(super) struct PendingRecord {
    pub(super) record: EventRecord,
    pub(super) position: DeliveryPosition,
    pub(super) sequencer: u64,
    pub(super) is_tree: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecordState {
    Waiting,
    Sent,
    Acknowledged,
}

/// The records from the first unacknowledged one on. They are numbered in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct DeliveryWindow {
    records: VecDeque<(PendingRecord, RecordState)>,
    /// The number of the first record.
    first: usize,
    /// The number from which no record is sent.
    end: Option<usize>,
}

impl DeliveryWindow {
    pub(super) fn push(&mut self, record: PendingRecord) {
        self.records.push_back((record, RecordState::Waiting));
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn first(&self) -> Option<&PendingRecord> {
        self.records.front().map(|(record, _)| record)
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.end.is_some()
    }

    /// Returns up to `limit` records for one request, with their numbers.
    pub(super) fn take_batch(&mut self, limit: usize) -> (Vec<usize>, Vec<PendingRecord>) {
        let (mut numbers, mut batch) = (Vec::new(), Vec::new());
        let mut busy_keys = HashSet::new();
        for (number, (pending, state)) in (self.first..self.end.unwrap_or(usize::MAX)).zip(&self.records) {
            let is_free = if pending.is_tree { busy_keys.is_empty() } else { !busy_keys.contains(&pending.record.key) };
            match state {
                _ if batch.len() == limit => break,
                RecordState::Acknowledged => {}
                RecordState::Waiting if is_free => {
                    numbers.push(number);
                    batch.push(pending.clone());
                }
                RecordState::Waiting | RecordState::Sent if pending.is_tree => break,
                RecordState::Waiting | RecordState::Sent => _ = busy_keys.insert(&pending.record.key),
            }
        }
        self.set_state(&numbers, RecordState::Sent);
        (numbers, batch)
    }

    pub(super) fn acknowledge(&mut self, numbers: &[usize]) {
        self.set_state(numbers, RecordState::Acknowledged);
        while self.records.pop_front_if(|(_, state)| *state == RecordState::Acknowledged).is_some() {
            self.first += 1;
        }
    }

    /// Lets the records of a failed request be sent again.
    pub(super) fn put_back(&mut self, numbers: &[usize]) {
        self.set_state(numbers, RecordState::Waiting);
    }

    /// Sends no more records from a number on. Earlier ones are still sent, so that the stored position gets there.
    pub(super) fn close_at(&mut self, number: usize) {
        self.end = Some(self.end.map_or(number, |end| end.min(number)));
    }

    /// Closes the window after the last record that was sent, so that the next turn repeats none.
    pub(super) fn close(&mut self) {
        let last_sent = self.records.iter().rposition(|(_, state)| *state != RecordState::Waiting);
        self.close_at(self.first + last_sent.map_or(0, |index| index + 1));
    }

    /// Returns whether a record is the first that is not acknowledged.
    pub(super) const fn begins_with(&self, number: usize) -> bool {
        self.first == number
    }

    fn set_state(&mut self, numbers: &[usize], state: RecordState) {
        numbers.iter().for_each(|number| self.records[number - self.first].1 = state);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    use super::*;

    /// The key of a tree record.
    const TREE: u8 = 0;

    fn window(keys: &[u8]) -> DeliveryWindow {
        let mut window = DeliveryWindow::default();
        for (sequencer, key) in (0..).zip(keys) {
            let record = EventRecord { key: vec![*key], json: String::new() };
            window.push(PendingRecord {
                record,
                position: DeliveryPosition::before(sequencer),
                sequencer,
                is_tree: *key == TREE,
            });
        }
        window
    }

    #[test]
    fn slow_key_delays_no_other() {
        let mut window = window(&[1, 1, 2, 3, TREE, 4]);
        let batches: Vec<_> = (0..4).map(|_| window.take_batch(1).0).collect();
        assert_eq!(batches, [vec![0], vec![2], vec![3], vec![]]);
    }

    proptest! {
        #[test]
        fn order_holds_and_closing_leaves_nothing_to_repeat(
            keys in prop::collection::vec(0..6_u8, 0..40),
            (parallel, limit, closes_after) in (1..5_usize, 1..4_usize, 0..60_usize),
            outcomes in prop::collection::vec((0..4_usize, any::<bool>()), 0..30),
        ) {
            let mut window = window(&keys);
            let (mut running, mut acknowledged) = (Vec::new(), HashSet::new());
            for (step, (choice, fails)) in outcomes.into_iter().chain(std::iter::repeat((0, false))).enumerate() {
                if step == closes_after {
                    window.close();
                }
                while running.len() < parallel {
                    let (numbers, _) = window.take_batch(limit);
                    for &number in &numbers {
                        let conflicts = |earlier: &usize| [keys[number], TREE].contains(&keys[*earlier]) || keys[number] == TREE;
                        assert!((0..number).filter(conflicts).all(|earlier| acknowledged.contains(&earlier) || numbers.contains(&earlier)));
                    }
                    if numbers.is_empty() {
                        break;
                    }
                    running.push(numbers);
                }
                if running.is_empty() {
                    break;
                }
                let numbers = running.remove(choice % running.len());
                if fails {
                    window.put_back(&numbers);
                } else {
                    window.acknowledge(&numbers);
                    assert!(numbers.into_iter().all(|number| acknowledged.insert(number)));
                }
            }
            assert!(window.is_closed() || window.first().is_none());
            assert_eq!(acknowledged, (0..keys.len() - window.len()).collect());
        }
    }
}
