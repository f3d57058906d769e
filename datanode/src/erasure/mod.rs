//! Reed-Solomon coding over GF(2^8) with a Cauchy matrix, as specified in docs/formats/stripe.md.
//!
//! Columns are numbered with the data columns first. The matrix is a stored format, so it is built here, and the library only does the arithmetic.

mod golden;

use rusty_erasure_core::kernel::Kernels;
use rusty_erasure_core::{Matrix, gf};
use types::storage_class::ErasureCode;

pub(crate) use golden::self_test;

/// The number of this matrix in the layout of a stripe.
pub(crate) const CAUCHY_MATRIX: u32 = 1;

/// A linear map from k columns of a stripe to other columns. It serves for both encoding and decoding.
#[derive(Debug)]
pub(crate) struct Transform {
    kernels: Kernels,
    tables: Vec<u8>,
    inputs: usize,
    outputs: usize,
}

impl Transform {
    /// Returns the map from the columns `inputs` to the columns `outputs`, with the fastest instructions of this processor.
    ///
    /// # Panics
    /// Unless `inputs` are k different columns of the code, and `outputs` are one or more of its columns.
    pub(crate) fn new(code: ErasureCode, inputs: &[usize], outputs: &[usize]) -> Self {
        Self::with_kernels(rusty_erasure_accel::kernels().unwrap_or(Kernels::scalar()), code, inputs, outputs)
    }

    fn with_kernels(kernels: Kernels, code: ErasureCode, inputs: &[usize], outputs: &[usize]) -> Self {
        let to_data = rows(code, inputs).invert().expect("any k different rows are independent");
        let coefficients = rows(code, outputs).multiply(&to_data).expect("each row has k coefficients");
        Self { kernels, tables: (kernels.init)(coefficients.as_bytes()), inputs: inputs.len(), outputs: outputs.len() }
    }

    /// Computes the output columns from equally long ranges of the input columns, both in the order given to [`Transform::new`].
    pub(crate) fn apply(&self, inputs: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut outputs: Vec<_> = (0..self.outputs).map(|_| vec![0; inputs[0].len()]).collect();
        self.apply_into(inputs, &mut outputs.iter_mut().map(Vec::as_mut_slice).collect::<Vec<_>>());
        outputs
    }

    fn apply_into(&self, inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
        assert_eq!((inputs.len(), outputs.len()), (self.inputs, self.outputs), "one buffer for each column");
        (self.kernels.encode)(&self.tables, inputs, outputs);
    }
}

/// Returns the rows of the generator matrix that give these columns from the data columns.
fn rows(code: ErasureCode, columns: &[usize]) -> Matrix {
    let k = code.data();
    let mut coefficients = vec![0; columns.len() * k];
    for (row, &column) in coefficients.chunks_exact_mut(k).zip(columns) {
        assert!(column < code.width(), "{code} has no column {column}");
        if column < k {
            row[column] = 1;
        } else {
            row.iter_mut().enumerate().for_each(|(data, value)| *value = gf::inv((column ^ data) as u8));
        }
    }
    Matrix::from_bytes(columns.len(), k, coefficients).expect("at least one column")
}

/// Returns every choice of `count` of the numbers below `total`, each in ascending order.
pub(crate) fn combinations(total: usize, count: usize) -> impl Iterator<Item = Vec<usize>> {
    std::iter::successors((count <= total).then(|| (0..count).collect()), move |last: &Vec<usize>| {
        let moved = (0..count).rfind(|&index| last[index] < total - count + index)?;
        Some(last[..moved].iter().copied().chain(last[moved] + 1..).take(count).collect())
    })
}

#[cfg(test)]
mod isal_tests;
#[cfg(test)]
mod tests;
