//! Golden parity bytes, which pin the matrix and test the vector instructions of this processor.

use types::storage_class::ErasureCode;

use super::Transform;

/// The period of the test columns. It does not divide the width of a vector, so misplaced lanes are detected.
const PERIOD: usize = 7;
/// The length of the test columns, which reaches the loops for 128, 64, 32, 16 and single bytes.
const LENGTH: usize = 2 * 128 + 64 + 32 + 16 + 5;

/// The number of data columns, and one period of each parity column. Stored stripes depend on these bytes.
const GOLDEN: [(usize, &[[u8; PERIOD]]); 3] = [
    (4, &[[0x4a, 0xb7, 0xb3, 0x50, 0x9b, 0x7f, 0xf2], [0xa4, 0x23, 0x13, 0x59, 0x68, 0xb8, 0xb8]]),
    (
        6,
        &[
            [0x11, 0x7c, 0x47, 0xec, 0xe7, 0xd4, 0x0a],
            [0x69, 0x0e, 0x9f, 0xf6, 0x86, 0x1f, 0x81],
            [0x1d, 0xb0, 0xd9, 0x9e, 0x5f, 0x32, 0x59],
        ],
    ),
    (
        10,
        &[
            [0x4f, 0x9e, 0xac, 0x29, 0xee, 0x83, 0x27],
            [0xea, 0x9a, 0xe6, 0xe7, 0x36, 0x97, 0x31],
            [0xee, 0x4a, 0x75, 0xae, 0x79, 0x8a, 0x62],
            [0x88, 0xc7, 0x5c, 0xfc, 0x98, 0x50, 0xb3],
        ],
    ),
];

/// Encodes and decodes the golden columns. Returns the code that gave wrong bytes, if any.
pub(crate) fn self_test() -> Result<(), ErasureCode> {
    GOLDEN.into_iter().try_for_each(|(k, parity)| check(k, parity))
}

fn check(k: usize, parity: &[[u8; PERIOD]]) -> Result<(), ErasureCode> {
    let code = ErasureCode::new(k, parity.len()).expect("the golden codes are allowed");
    let data = (0..k).map(|column| std::array::from_fn(|index| (37 * (PERIOD * column + index) + 1) as u8));
    let periods = data.chain(parity.iter().copied());
    let columns: Vec<Vec<u8>> = periods.map(|period| period.into_iter().cycle().take(LENGTH).collect()).collect();
    let numbers: Vec<usize> = (0..code.width()).collect();
    let is_correct = |inputs: &[usize], outputs: &[usize]| {
        let buffers: Vec<_> = inputs.iter().map(|&column| columns[column].as_slice()).collect();
        Transform::new(code, inputs, outputs).apply(&buffers).iter().eq(outputs.iter().map(|&column| &columns[column]))
    };
    let encodes = is_correct(&numbers[..k], &numbers[k..]);
    let decodes = (1..=code.parity()).all(|lost| is_correct(&numbers[lost..lost + k], &numbers[..lost]));
    if encodes && decodes { Ok(()) } else { Err(code) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_parity_is_reproduced() {
        assert_eq!(self_test(), Ok(()));
    }

    #[test]
    fn wrong_parity_fails_the_self_test() {
        let (k, parity) = GOLDEN[1];
        let mut parity = parity.to_vec();
        parity[2][6] ^= 1;
        assert!(check(k, &parity).is_err());
    }
}
