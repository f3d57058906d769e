use proptest::prelude::*;

use super::*;

/// Long enough for runs to meet, short enough for them to be apart.
const SPACE: u64 = 200;
const LONGEST: usize = 50;

#[derive(Debug, Clone)]
enum Step {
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
        shortest: usize,
    },
    /// Of the batches that are there.
    Release {
        which: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let write = (0..SPACE, proptest::collection::vec(1_u8.., 0..60), any::<bool>());
    prop_oneof![
        6 => write.prop_map(|(offset, data, is_adopted)| Step::Write { offset, data, is_adopted }),
        1 => (0..SPACE, 1_u64..60).prop_map(|(offset, length)| Step::Punch { offset, length }),
        1 => (0_usize..40).prop_map(|shortest| Step::Freeze { shortest }),
        1 => any::<usize>().prop_map(|which| Step::Release { which }),
    ]
}

/// One optional byte for each offset, in layers. Zeros are holes.
#[derive(Default)]
struct Model {
    runs: Vec<Option<u8>>,
    batches: Vec<(u64, Vec<Option<u8>>)>,
}

impl Model {
    fn layers(&self) -> impl Iterator<Item = &Vec<Option<u8>>> {
        self.batches.iter().map(|(_, layer)| layer).chain([&self.runs])
    }

    fn seen(&self) -> Vec<Option<u8>> {
        let mut seen = vec![None; 300];
        for layer in self.layers() {
            for (at, byte) in layer.iter().enumerate() {
                seen[at] = byte.or(seen[at]);
            }
        }
        seen
    }

    fn held(&self) -> u64 {
        self.layers().flatten().filter(|byte| is_data(**byte)).count() as u64
    }
}

fn is_data(byte: Option<u8>) -> bool {
    byte.is_some_and(|byte| byte != 0)
}

fn hole_costs(dirty: &Dirty) -> u64 {
    ((dirty.holes.len() + dirty.batches.iter().map(|batch| batch.holes.len()).sum::<usize>()) * HOLE_COST) as u64
}

proptest! {
    /// Invariants 1 to 3, against bytes one by one.
    #[test]
    fn every_byte_is_the_newest_and_counted_once(steps in proptest::collection::vec(step(), 0..40)) {
        let mut dirty = Dirty::default();
        let mut model = Model { runs: vec![None; 300], batches: Vec::new() };
        for step in steps {
            match step {
                Step::Write { offset, data, is_adopted } => {
                    match is_adopted && !data.is_empty() {
                        true => dirty.adopt(offset, data.clone().into()),
                        false => dirty.write(offset, &data, LONGEST),
                    }
                    for (at, byte) in data.into_iter().enumerate() {
                        model.runs[offset as usize + at] = Some(byte);
                    }
                }
                Step::Punch { offset, length } => {
                    dirty.punch(offset..offset + length);
                    model.runs[offset as usize..(offset + length) as usize].fill(Some(0));
                }
                Step::Freeze { shortest } => {
                    if let Some(batch) = dirty.freeze(shortest) {
                        let mut layer = vec![None; 300];
                        for at in batch.holes.iter().cloned().flatten() {
                            model.runs[at as usize].take_if(|byte| *byte == 0);
                            layer[at as usize] = Some(0);
                        }
                        for touching in batch.runs.chunk_by(|(at, run), (next, _)| end_of(*at, run) == *next) {
                            prop_assert!(touching.iter().map(|(_, run)| run.len()).sum::<usize>() >= shortest);
                        }
                        for (offset, data) in &batch.runs {
                            for (at, byte) in data.iter().enumerate() {
                                layer[*offset as usize + at] = model.runs[*offset as usize + at].take();
                                prop_assert_eq!(layer[*offset as usize + at], Some(*byte));
                            }
                        }
                        model.batches.push((batch.id, layer));
                    }
                }
                Step::Release { which } if !model.batches.is_empty() => {
                    let (id, layer) = model.batches.remove(which % model.batches.len());
                    let costs = hole_costs(&dirty);
                    let freed = dirty.release(id) - (costs - hole_costs(&dirty));
                    prop_assert_eq!(freed, layer.into_iter().filter(|byte| is_data(*byte)).count() as u64);
                }
                Step::Release { .. } => {}
            }
            let seen = model.seen();
            let mut buffer = vec![u8::MAX; 250];
            overlay(&dirty.pieces(10, 250), 10, &mut buffer);
            let wanted: Vec<u8> = seen[10..260].iter().map(|byte| byte.unwrap_or(u8::MAX)).collect();
            prop_assert_eq!(buffer, wanted);
            let mut has_data = vec![None; 300];
            for (range, is_data) in dirty.changes(10..260) {
                has_data[range.start as usize..range.end as usize].fill(Some(is_data));
            }
            prop_assert!((10..260).all(|at| has_data[at] == seen[at].map(|byte| byte != 0)));
            prop_assert_eq!(dirty.bytes(), model.held() + hole_costs(&dirty));
            let written: Vec<bool> = (0..300).map(|at| model.layers().any(|layer| is_data(layer[at]))).collect();
            prop_assert_eq!(dirty.end(), written.iter().rposition(|is_written| *is_written).map_or(0, |at| at as u64 + 1));
            for (from, to) in [(0, 20), (30, 31), (50, 120)] {
                prop_assert_eq!(dirty.covers(from as u64, (to - from) as u64), !written[from..to].contains(&false));
            }
            prop_assert!(dirty.runs.values().all(|run| !run.is_empty()));
        }
    }
}

#[test]
fn sequential_writes_make_one_run_up_to_its_longest() {
    let mut dirty = Dirty::default();
    for at in 0..10 {
        dirty.write(at * 10, &[7; 10], LONGEST);
    }
    let lengths: Vec<_> = dirty.runs.iter().map(|(at, run)| (*at, run.len())).collect();
    assert_eq!(lengths, [(0, 50), (50, 50)]);
}

#[test]
fn adopted_writes_are_frozen_together_without_a_copy() {
    let mut dirty = Dirty::default();
    let data = Bytes::from(vec![7; 10]);
    for at in 0..5 {
        assert!(dirty.freeze(LONGEST).is_none());
        dirty.adopt(at * 10, data.clone());
    }
    let batch = dirty.freeze(LONGEST).expect("long enough");
    assert_eq!(batch.runs.iter().map(|(_, run)| run.as_ptr()).collect::<Vec<_>>(), [data.as_ptr(); 5]);
}
