use proptest::prelude::*;

use super::*;

/// The range of offsets, chosen so that some runs touch and others do not.
const OFFSET_RANGE: u64 = 200;
const MAX_RUN: usize = 50;

#[derive(Debug, Clone)]
enum DirtyDataOp {
    Write {
        offset: u64,
        data: Vec<u8>,
        is_adopted: bool,
    },
    Punch {
        offset: u64,
        length: u64,
    },
    Freeze {
        min_length: usize,
    },
    /// Releases the batch at this index, modulo the number of batches.
    Release {
        index: usize,
    },
}

fn any_op() -> impl Strategy<Value = DirtyDataOp> {
    let write = (0..OFFSET_RANGE, proptest::collection::vec(1_u8.., 0..60), any::<bool>());
    prop_oneof![
        6 => write.prop_map(|(offset, data, is_adopted)| DirtyDataOp::Write { offset, data, is_adopted }),
        1 => (0..OFFSET_RANGE, 1_u64..60).prop_map(|(offset, length)| DirtyDataOp::Punch { offset, length }),
        1 => (0_usize..40).prop_map(|min_length| DirtyDataOp::Freeze { min_length }),
        1 => any::<usize>().prop_map(|index| DirtyDataOp::Release { index }),
    ]
}

/// A reference model with one optional byte per offset in each layer. Zeros represent holes.
#[derive(Default)]
struct DirtyDataModel {
    runs: Vec<Option<u8>>,
    batches: Vec<(u64, Vec<Option<u8>>)>,
}

impl DirtyDataModel {
    fn layers(&self) -> impl Iterator<Item = &Vec<Option<u8>>> {
        self.batches.iter().map(|(_, layer)| layer).chain([&self.runs])
    }

    fn visible_bytes(&self) -> Vec<Option<u8>> {
        let mut visible_bytes = vec![None; 300];
        for layer in self.layers() {
            for (position, byte) in layer.iter().enumerate() {
                visible_bytes[position] = byte.or(visible_bytes[position]);
            }
        }
        visible_bytes
    }

    fn dirty_bytes(&self) -> u64 {
        self.layers().flatten().filter(|byte| is_data(**byte)).count() as u64
    }
}

fn is_data(byte: Option<u8>) -> bool {
    byte.is_some_and(|byte| byte != 0)
}

fn hole_costs(dirty: &DirtyData) -> u64 {
    ((dirty.holes.len() + dirty.batches.iter().map(|batch| batch.holes.len()).sum::<usize>()) * HOLE_COST) as u64
}

proptest! {
    /// Checks invariants 1 to 3 against the byte-wise model.
    #[test]
    fn every_byte_is_the_newest_and_counted_once(ops in proptest::collection::vec(any_op(), 0..40)) {
        let mut dirty = DirtyData::default();
        let mut model = DirtyDataModel { runs: vec![None; 300], batches: Vec::new() };
        for op in ops {
            match op {
                DirtyDataOp::Write { offset, data, is_adopted } => {
                    match is_adopted && !data.is_empty() {
                        true => dirty.adopt(offset, data.clone().into()),
                        false => dirty.write(offset, &data, MAX_RUN),
                    }
                    for (position, byte) in data.into_iter().enumerate() {
                        model.runs[offset as usize + position] = Some(byte);
                    }
                }
                DirtyDataOp::Punch { offset, length } => {
                    dirty.punch(offset..offset + length);
                    model.runs[offset as usize..(offset + length) as usize].fill(Some(0));
                }
                DirtyDataOp::Freeze { min_length } => {
                    if let Some(batch) = dirty.freeze(min_length) {
                        let mut layer = vec![None; 300];
                        for position in batch.holes.iter().cloned().flatten() {
                            model.runs[position as usize].take_if(|byte| *byte == 0);
                            layer[position as usize] = Some(0);
                        }
                        for adjacent_runs in batch.runs.chunk_by(|(position, run), (next, _)| end_of(*position, run) == *next) {
                            prop_assert!(adjacent_runs.iter().map(|(_, run)| run.len()).sum::<usize>() >= min_length);
                        }
                        for (offset, data) in &batch.runs {
                            for (position, byte) in data.iter().enumerate() {
                                layer[*offset as usize + position] = model.runs[*offset as usize + position].take();
                                prop_assert_eq!(layer[*offset as usize + position], Some(*byte));
                            }
                        }
                        model.batches.push((batch.id, layer));
                    }
                }
                DirtyDataOp::Release { index } if !model.batches.is_empty() => {
                    let (id, layer) = model.batches.remove(index % model.batches.len());
                    let costs = hole_costs(&dirty);
                    let freed_bytes = dirty.release(id) - (costs - hole_costs(&dirty));
                    prop_assert_eq!(freed_bytes, layer.into_iter().filter(|byte| is_data(*byte)).count() as u64);
                }
                DirtyDataOp::Release { .. } => {}
            }
            let visible_bytes = model.visible_bytes();
            let mut buffer = vec![u8::MAX; 250];
            overlay(&dirty.pieces(10, 250), 10, &mut buffer);
            let expected: Vec<u8> = visible_bytes[10..260].iter().map(|byte| byte.unwrap_or(u8::MAX)).collect();
            prop_assert_eq!(buffer, expected);
            let mut has_data = vec![None; 300];
            for (range, is_data) in dirty.changes(10..260) {
                has_data[range.start as usize..range.end as usize].fill(Some(is_data));
            }
            prop_assert!((10..260).all(|position| has_data[position] == visible_bytes[position].map(|byte| byte != 0)));
            prop_assert_eq!(dirty.bytes(), model.dirty_bytes() + hole_costs(&dirty));
            let dirty_mask: Vec<bool> = (0..300).map(|position| model.layers().any(|layer| is_data(layer[position]))).collect();
            prop_assert_eq!(dirty.end(), dirty_mask.iter().rposition(|is_written| *is_written).map_or(0, |position| position as u64 + 1));
            for (from, to) in [(0, 20), (30, 31), (50, 120)] {
                prop_assert_eq!(dirty.covers(from as u64, (to - from) as u64), !dirty_mask[from..to].contains(&false));
            }
            prop_assert!(dirty.runs.values().all(|run| !run.is_empty()));
        }
    }
}

#[test]
fn sequential_writes_merge_up_to_maximum_run() {
    let mut dirty = DirtyData::default();
    for position in 0..10 {
        dirty.write(position * 10, &[7; 10], MAX_RUN);
    }
    let lengths: Vec<_> = dirty.runs.iter().map(|(position, run)| (*position, run.len())).collect();
    assert_eq!(lengths, [(0, 50), (50, 50)]);
}

#[test]
fn adopted_writes_are_frozen_together_without_a_copy() {
    let mut dirty = DirtyData::default();
    let data = Bytes::from(vec![7; 10]);
    for position in 0..5 {
        assert!(dirty.freeze(MAX_RUN).is_none());
        dirty.adopt(position * 10, data.clone());
    }
    let batch = dirty.freeze(MAX_RUN).expect("the adopted runs reach the minimum length");
    assert_eq!(batch.runs.iter().map(|(_, run)| run.as_ptr()).collect::<Vec<_>>(), [data.as_ptr(); 5]);
}
