use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;
use crate::dirty::DirtyData;

const FILE_SIZE: usize = 24;

type Records = Vec<(u64, Bytes)>;

#[derive(Debug, Clone)]
enum LedgerOp {
    Write(usize, usize),
    Sync,
    /// The oldest record in flight becomes durable.
    Acknowledge,
    Freeze,
    Commit,
}

fn step() -> impl Strategy<Value = LedgerOp> {
    prop_oneof![
        3 => (0..FILE_SIZE - 6, 1_usize..6).prop_map(|(offset, length)| LedgerOp::Write(offset, length)),
        2 => Just(LedgerOp::Sync),
        2 => Just(LedgerOp::Acknowledge),
        1 => Just(LedgerOp::Freeze),
        1 => Just(LedgerOp::Commit),
    ]
}

fn apply(file: &mut [u8; FILE_SIZE], runs: &[(u64, Bytes)]) {
    runs.iter().for_each(|(offset, data)| file[*offset as usize..][..data.len()].copy_from_slice(data));
}

/// A file whose bytes are the numbers of the writes that stored them.
struct LedgerModel {
    dirty: DirtyData,
    ledger: JournalLedger,
    batches: VecDeque<(DirtyBatch, BatchWrites, usize)>,
    committed_batches: u64,
    written: [u8; FILE_SIZE],
    stored: [u8; FILE_SIZE],
    /// The content that a sync has acknowledged.
    acknowledged: [u8; FILE_SIZE],
    /// The records of each sync, with the content at that time.
    journal: Vec<(Records, [u8; FILE_SIZE])>,
    durable: usize,
    checkpoint: usize,
}

impl LedgerModel {
    fn new() -> Self {
        Self {
            dirty: DirtyData::default(),
            ledger: JournalLedger::new(0),
            batches: VecDeque::new(),
            committed_batches: 0,
            written: [0; FILE_SIZE],
            stored: [0; FILE_SIZE],
            acknowledged: [0; FILE_SIZE],
            journal: Vec::new(),
            durable: 0,
            checkpoint: 0,
        }
    }

    fn run(&mut self, step: &LedgerOp, number: u8) {
        match *step {
            LedgerOp::Write(offset, length) => {
                self.written[offset..offset + length].fill(number);
                self.dirty.write(offset as u64, &vec![number; length], 8);
                self.ledger.record_write(offset as u64..(offset + length) as u64, false);
            }
            LedgerOp::Sync => {
                if let SyncPlan::Append(ranges) = self.ledger.plan_sync(self.committed_batches) {
                    self.journal
                        .push((ranges.into_iter().map(|range| self.dirty.newest(range)).collect(), self.written));
                    self.ledger.record_append(self.position_after(self.journal.len()));
                }
            }
            LedgerOp::Acknowledge => {
                if let Some((_, content)) = self.journal.get(self.durable) {
                    self.acknowledged = *content;
                    self.durable += 1;
                }
            }
            LedgerOp::Freeze => {
                if let Some(batch) = self.dirty.freeze(0) {
                    let writes = self.ledger.freeze(batch.id);
                    self.batches.push_back((batch, writes, self.journal.len()));
                }
            }
            LedgerOp::Commit => {
                if let Some((batch, _, checkpoint)) = self.batches.pop_front() {
                    apply(&mut self.stored, &batch.runs);
                    self.dirty.release(batch.id);
                    self.checkpoint = checkpoint;
                    self.committed_batches = batch.id + 1;
                }
            }
        }
    }

    /// Returns the length of the journal after so many syncs.
    fn position_after(&self, syncs: usize) -> u64 {
        let records = self.journal[..syncs].iter().flat_map(|(records, _)| records);
        records.map(|(_, data)| (RecordHeader::SIZE + data.len()) as u64).sum()
    }

    fn has_synced_bytes(&self, file: &[u8; FILE_SIZE]) -> bool {
        file.iter().zip(&self.acknowledged).all(|(actual, synced)| actual >= synced)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn recovery_keeps_every_synced_byte(steps in prop::collection::vec(step(), 0..40), surviving in 0_usize..4) {
        let mut model = LedgerModel::new();
        for (number, step) in (1..).zip(&steps) {
            model.run(step, number);
        }
        let mut file = model.stored;
        let replayed = model.journal.iter().take(model.durable + surviving).skip(model.checkpoint);
        replayed.for_each(|(records, _)| apply(&mut file, records));
        prop_assert!(model.has_synced_bytes(&file), "after the replay: {file:?}");

        // The writer returns, and may crash after any batch.
        model.run(&LedgerOp::Freeze, 0);
        for (batch, writes, _) in &model.batches {
            for part in writes.remainder(batch, model.position_after(model.durable)) {
                let RemainderPart::Runs(runs) = part else { panic!("unexpected append") };
                apply(&mut file, &runs);
            }
            prop_assert!(model.has_synced_bytes(&file), "after batch {}: {file:?}", batch.id);
        }
        prop_assert_eq!(file, model.written);
    }
}

#[test]
fn remainder_omits_durable_records_and_separates_appends() {
    let mut dirty = DirtyData::default();
    let mut ledger = JournalLedger::new(0);
    for (offset, data, is_append, synced) in
        [(10, "aa", true, Some(1)), (12, "bb", true, Some(2)), (11, "c", false, None), (14, "dd", true, None)]
    {
        dirty.write(offset, data.as_bytes(), 4);
        ledger.record_write(offset..offset + data.len() as u64, is_append);
        synced.map(|length| ledger.record_append(length));
    }
    let batch = dirty.freeze(0).expect("the writes form a batch");
    let remainder = ledger.freeze(batch.id).remainder(&batch, 1);
    let runs = RemainderPart::Runs(vec![(11, "c".into())]);
    assert_eq!(
        remainder,
        [runs, RemainderPart::Append(Some(12), "bb".into()), RemainderPart::Append(None, "dd".into())]
    );
}

#[test]
fn replay_may_end_between_the_records_of_one_sync() {
    let mut dirty = DirtyData::default();
    let mut ledger = JournalLedger::new(0);
    for (offset, data, is_append) in [(10, "aa", true), (20, "bb", false)] {
        dirty.write(offset, data.as_bytes(), 100);
        ledger.record_write(offset..offset + 2, is_append);
    }
    let record = RecordHeader::SIZE as u64 + 2;
    ledger.record_append(2 * record);
    let batch = dirty.freeze(0).expect("the writes form a batch");
    let writes = ledger.freeze(batch.id);
    let runs = || RemainderPart::Runs(vec![(20, "bb".into())]);
    assert_eq!(writes.remainder(&batch, 0), [RemainderPart::Append(Some(10), "aa".into()), runs()]);
    assert_eq!(writes.remainder(&batch, record), [runs()]);
    assert_eq!(writes.remainder(&batch, 2 * record), []);
}

#[test]
fn write_beyond_an_append_keeps_its_offset() {
    let mut dirty = DirtyData::default();
    let mut ledger = JournalLedger::new(0);
    for (offset, data, is_append) in [(10, "aa", true), (20, "bb", false), (22, "cc", true)] {
        dirty.write(offset, data.as_bytes(), 100);
        ledger.record_write(offset..offset + 2, is_append);
    }
    let batch = dirty.freeze(0).expect("the writes form a batch");
    let remainder = ledger.freeze(batch.id).remainder(&batch, 0);
    let runs = RemainderPart::Runs(vec![(20, "bb".into())]);
    assert_eq!(remainder, [RemainderPart::Append(None, "aa".into()), runs, RemainderPart::Append(None, "cc".into())]);
}

#[test]
fn no_record_is_appended_before_a_hole_is_committed() {
    let mut ledger = JournalLedger::new(0);
    ledger.record_hole();
    assert_eq!(ledger.plan_sync(0), SyncPlan::Commit);
    ledger.freeze(0);
    ledger.record_write(0..1, false);
    assert_eq!(ledger.plan_sync(0), SyncPlan::WaitFor(1));
    assert!(matches!(ledger.plan_sync(1), SyncPlan::Append(_)));
}

#[test]
fn uncommitted_records_are_limited() {
    let mut ledger = JournalLedger::new(0);
    let mut batches = 0;
    for length in 1..=MAX_UNCOMMITTED as u64 {
        ledger.record_write(0..1, false);
        assert!(matches!(ledger.plan_sync(0), SyncPlan::Append(ranges) if ranges.len() == 1));
        if ledger.record_append(length) {
            ledger.freeze(batches);
            batches += 1;
        }
    }
    ledger.record_write(0..1, false);
    assert_eq!((batches, ledger.plan_sync(0)), (2, SyncPlan::WaitFor(1)));
    assert!(matches!(ledger.plan_sync(1), SyncPlan::Append(_)));
    ledger.record_write(1..u64::from(MAX_RECORD) + 1, false);
    assert_eq!(ledger.plan_sync(1), SyncPlan::Commit);
}
