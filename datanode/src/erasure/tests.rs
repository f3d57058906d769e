use rusty_erasure_accel::x86::{Level, kernels_at};

use super::*;

pub(super) fn allowed_codes() -> impl Iterator<Item = ErasureCode> {
    let codes = |k| (1..=ErasureCode::MAX_PARITY).filter_map(move |m| ErasureCode::new(k, m));
    (1..=ErasureCode::MAX_DATA).flat_map(codes)
}

pub(super) fn random_columns(count: usize, length: usize) -> Vec<Vec<u8>> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut byte = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    (0..count).map(|_| (0..length).map(|_| byte()).collect()).collect()
}

pub(super) fn encoder(kernels: Kernels, code: ErasureCode) -> Transform {
    let numbers: Vec<_> = (0..code.width()).collect();
    let (data, parity) = numbers.split_at(code.data());
    Transform::with_kernels(kernels, code, data, parity)
}

/// Returns every implementation that this processor can run.
pub(super) fn all_kernels() -> Vec<Kernels> {
    let x86 = [Level::Ssse3, Level::Avx2, Level::Gfni].map(kernels_at);
    x86.into_iter().chain([rusty_erasure_accel::aarch64::kernels(), Some(Kernels::scalar())]).flatten().collect()
}

pub(super) fn slices(columns: &[Vec<u8>]) -> Vec<&[u8]> {
    columns.iter().map(Vec::as_slice).collect()
}

fn multiply(mut left: u8, mut right: u8) -> u8 {
    let mut product = 0;
    while right != 0 {
        product ^= left * (right & 1);
        left = (left << 1) ^ (0x1d * (left >> 7));
        right >>= 1;
    }
    product
}

/// Computes parity by the definition, without the library.
fn reference_parity(code: ErasureCode, data: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let parity = |row: usize| {
        let mut sum = vec![0; data[0].len()];
        for (column, bytes) in data.iter().enumerate() {
            let inverse = (1..=255)
                .find(|&value| multiply(value, (row ^ column) as u8) == 1)
                .expect("every nonzero element has an inverse");
            sum.iter_mut().zip(bytes).for_each(|(sum, &byte)| *sum ^= multiply(inverse, byte));
        }
        sum
    };
    (code.data()..code.width()).map(parity).collect()
}

#[test]
fn first_parity_row_matches_the_format() {
    let code = ErasureCode::new(6, 3).expect("allowed");
    assert_eq!(rows(code, &[6]).as_bytes(), [0x7a, 0xba, 0x47, 0xa7, 0x8e, 0xf4]);
}

#[test]
fn every_kernel_matches_reference_implementation() {
    for code in allowed_codes() {
        for length in [1, 16, 33, 128 + 64 + 32 + 16 + 15] {
            let data = random_columns(code.data(), length);
            let expected = reference_parity(code, &data);
            for kernels in all_kernels() {
                assert_eq!(encoder(kernels, code).apply(&slices(&data)), expected, "{code} with {}", kernels.name);
            }
        }
    }
}

#[test]
fn every_pattern_of_m_losses_is_restored() {
    let mut patterns = 0;
    for code in allowed_codes() {
        let mut columns = random_columns(code.data(), 32);
        columns.extend(reference_parity(code, &columns));
        for lost in combinations(code.width(), code.parity()) {
            let surviving: Vec<_> = (0..code.width()).filter(|column| !lost.contains(column)).collect();
            let inputs: Vec<_> = surviving.iter().map(|&column| columns[column].as_slice()).collect();
            let restored = Transform::new(code, &surviving, &lost).apply(&inputs);
            assert!(restored.iter().eq(lost.iter().map(|&column| &columns[column])), "{code} without {lost:?}");
            patterns += 1;
        }
    }
    // The sum of "k + m choose m" over all allowed codes.
    assert_eq!(patterns, 230 + 1767 + 10_611 + 53_074);
}

#[test]
fn combinations_are_complete_and_distinct() {
    assert_eq!(combinations(4, 2).collect::<Vec<_>>(), [[0, 1], [0, 2], [0, 3], [1, 2], [1, 3], [2, 3]]);
    assert_eq!((combinations(3, 3).count(), combinations(2, 3).count()), (1, 0));
}
