use proptest::prelude::*;

use super::*;

fn bytes_of(runs: &[(u64, Bytes)]) -> Vec<(u64, u8)> {
    runs.iter().flat_map(|(offset, data)| (*offset..).zip(data.iter().copied())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn split_preserves_order_and_page_boundaries(
        shapes in prop::collection::vec((0_u64..20, prop_oneof![200 => 8_usize..20, 1 => 8_usize..30_000]), 1..2500),
        max_bytes in PAGE..100_000,
        max_block in prop_oneof![Just(16_usize), Just(PAGE), Just(1 << 20)],
    ) {
        let mut runs = Vec::new();
        let mut offset = 0;
        for (gap, length) in shapes {
            runs.push((offset + gap, (0..=u8::MAX).cycle().take(length).collect::<Bytes>()));
            offset += gap + length as u64;
        }
        let steps = split(&runs, max_bytes, max_block);
        prop_assert!(steps.iter().flat_map(|step| bytes_of(&step.runs)).eq(bytes_of(&runs)));
        for step in &steps {
            prop_assert!((1..=max_bytes).contains(&step.bytes()));
            prop_assert!(step.runs.iter().map(|(_, data)| data.len().div_ceil(max_block)).sum::<usize>() <= MAX_EDITS);
        }
        for (first, second) in steps.iter().zip(steps.iter().skip(1)) {
            prop_assert!((first.end() - 1) / (PAGE as u64) < second.runs[0].0 / PAGE as u64);
        }
    }
}

#[test]
fn page_with_too_many_runs_is_split() {
    let runs: Vec<_> = (0..2048).map(|index| (index * 2, Bytes::from_static(b"x"))).collect();
    let lengths: Vec<_> = split(&runs, 1 << 20, 1 << 20).iter().map(|step| step.runs.len()).collect();
    assert_eq!(lengths, [MAX_EDITS; 2]);
}
