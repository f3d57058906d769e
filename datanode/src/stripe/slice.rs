//! A range of a column in memory.

use types::checksum::CHUNK;

/// Whole chunks of one column, with the checksums that their writers computed. Padding and its checksums are zeros.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnSlice {
    pub(crate) column: usize,
    pub(crate) data: Vec<u8>,
    pub(crate) checksums: Vec<u8>,
}

impl ColumnSlice {
    pub(crate) fn with_capacity(column: usize, length: usize) -> Self {
        Self { column, data: Vec::with_capacity(length), checksums: Vec::with_capacity(4 * length / CHUNK) }
    }

    /// Truncates the slice, or pads it, to a multiple of the chunk size.
    pub(crate) fn resize(&mut self, length: usize) {
        self.data.resize(length, 0);
        self.checksums.resize(4 * length / CHUNK, 0);
    }

    /// Appends the rows of the checksum table for the same range of all data columns.
    pub(crate) fn append_table_rows(data_columns: &[Self], table: &mut Vec<u8>) {
        for offset in (0..data_columns[0].checksums.len()).step_by(4) {
            data_columns.iter().for_each(|slice| table.extend_from_slice(&slice.checksums[offset..offset + 4]));
        }
    }
}
