//! Verifies the stored parity of a stripe by decoding m data columns from it.
//!
//! The map from the parity to these columns is invertible, so any wrong parity byte changes a decoded byte.

use std::cmp::Reverse;

use super::columns::{ColumnReader, StepConsumer};
use super::error::StripeTaskError;
use crate::stripe::verify::{ParityMismatch, check_slices};
use crate::stripe::{ColumnSlice, StripeLayout};

/// Checks a stripe whose layout has parity checksums.
pub(super) async fn check(reader: &ColumnReader, rate: u64) -> Result<(), StripeTaskError> {
    let layout = &*reader.layout;
    let body = 0..layout.column_length;
    let hashers = vec![crc32fast::Hasher::new(); layout.code.parity()];
    let mut columns: Vec<_> = layout.parity_columns().collect();

    let mut tables = TableCheck { layout, table: Vec::new(), hashers: hashers.clone() };
    reader.scan(&columns, layout.table_chunks(&body), rate, &mut tables).await?;

    columns.extend(data_columns_to_read(layout));
    let mut parity = ParityCheck { reader, table: &tables.table, hashers };
    reader.scan(&columns, body, rate, &mut parity).await?;

    for (index, (mut hasher, table_hasher)) in parity.hashers.into_iter().zip(&tables.hashers).enumerate() {
        hasher.combine(table_hasher);
        let found = hasher.finalize();
        let recorded = layout.parity_checksums[index];
        if found != recorded {
            return Err(ParityMismatch::Checksum { block: layout.parity(index).id, found, recorded }.into());
        }
    }
    Ok(())
}

/// Returns the k - m data columns that are most likely readable, and of those the shortest.
fn data_columns_to_read(layout: &StripeLayout) -> Vec<usize> {
    let whole = 0..layout.column_length;
    let mut columns: Vec<_> = (0..layout.code.data()).collect();
    columns.sort_by_cached_key(|&column| {
        let is_readable = layout.blocks_in(column, &whole).all(|(block, _)| block.has_live_source());
        (Reverse(is_readable), layout.stored_bytes(column, &whole))
    });
    columns.truncate(layout.code.data() - layout.code.parity());
    columns
}

/// Compares the tables of all parity blocks, and keeps one.
struct TableCheck<'a> {
    layout: &'a StripeLayout,
    table: Vec<u8>,
    hashers: Vec<crc32fast::Hasher>,
}

impl StepConsumer for TableCheck<'_> {
    async fn consume(&mut self, _: u64, slices: Vec<ColumnSlice>) -> Result<(), StripeTaskError> {
        for (index, (slice, hasher)) in slices.iter().zip(&mut self.hashers).enumerate() {
            if slice.data != slices[0].data {
                return Err(ParityMismatch::TablesDiffer(self.layout.parity(index).id).into());
            }
            hasher.update(&slice.checksums);
        }
        self.table.extend_from_slice(&slices[0].data);
        Ok(())
    }
}

/// Verifies slices of which the first m are parity.
struct ParityCheck<'a> {
    reader: &'a ColumnReader,
    table: &'a [u8],
    hashers: Vec<crc32fast::Hasher>,
}

impl StepConsumer for ParityCheck<'_> {
    async fn consume(&mut self, offset: u64, slices: Vec<ColumnSlice>) -> Result<(), StripeTaskError> {
        let layout = &self.reader.layout;
        let rows = &self.table[(layout.table_offset(offset) - layout.column_length) as usize..];
        check_slices(layout, offset, &slices, rows)?;
        self.hashers.iter_mut().zip(&slices).for_each(|(hasher, slice)| hasher.update(&slice.checksums));
        let range = offset..offset + slices[0].data.len() as u64;
        let bytes = (0..layout.code.data()).map(|column| layout.stored_bytes(column, &range)).sum();
        self.reader.node.metrics.stripe_checked.inc_by(bytes);
        Ok(())
    }
}
