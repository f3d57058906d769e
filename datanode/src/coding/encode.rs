//! Computes parity blocks from the data columns, and stores them.
//!
//! The first target is local and is finished last. Its final replica therefore proves, also after a crash, that all targets are durable, and a
//! repeated task only computes their checksums again.

use futures::future::join_all;

use super::columns::{ColumnReader, STEP, StepConsumer};
use super::error::StripeTaskError;
use super::parity_sink::{ParitySink, ParityTarget};
use crate::erasure::Transform;
use crate::stripe::ColumnSlice;
use crate::stripe::verify::ParityMismatch;

/// Stores the parity blocks of `targets`, and returns their checksums in the same order.
pub(super) async fn encode(
    reader: &ColumnReader,
    targets: &[ParityTarget],
    rate: u64,
) -> Result<Vec<u32>, StripeTaskError> {
    let mut sinks = Vec::new();
    let result = store(reader, targets, rate, &mut sinks).await;
    for sink in sinks {
        sink.abandon().await;
    }
    result
}

/// Computes and stores the parity. Unfinished replicas are left in `sinks` for the caller to remove.
async fn store(
    reader: &ColumnReader,
    targets: &[ParityTarget],
    rate: u64,
    sinks: &mut Vec<ParitySink>,
) -> Result<Vec<u32>, StripeTaskError> {
    let node = &reader.node;
    let layout = &reader.layout;
    for target in targets {
        let is_repeated = sinks.first().is_some_and(ParitySink::is_stored);
        sinks.push(ParitySink::open(node, layout.parity(target.index), target, is_repeated).await?);
    }
    write_parity(reader, targets, rate, sinks).await?;
    let checksums: Vec<_> = sinks.iter().map(ParitySink::checksum).collect();
    for (target, &found) in targets.iter().zip(&checksums) {
        if let Some(&recorded) = layout.parity_checksums.get(target.index).filter(|recorded| **recorded != found) {
            return Err(ParityMismatch::Checksum { block: layout.parity(target.index).id, found, recorded }.into());
        }
    }
    join_all(sinks.drain(1..).map(|sink| sink.finish(node))).await.into_iter().collect::<Result<(), _>>()?;
    sinks.remove(0).finish(node).await?;
    Ok(checksums)
}

async fn write_parity(
    reader: &ColumnReader,
    targets: &[ParityTarget],
    rate: u64,
    sinks: &mut [ParitySink],
) -> Result<(), StripeTaskError> {
    let layout = &reader.layout;
    let data: Vec<_> = (0..layout.code.data()).collect();
    let parity: Vec<_> = targets.iter().map(|target| data.len() + target.index).collect();
    let table = Vec::with_capacity((layout.table_offset(layout.column_length) - layout.column_length) as usize);
    let mut encoder = Encoder { reader, transform: Transform::new(layout.code, &data, &parity), sinks, table };
    reader.scan(&data, 0..layout.column_length, rate, &mut encoder).await?;
    for part in encoder.table.chunks(STEP) {
        append_to_all(encoder.sinks, vec![part.to_vec(); targets.len()]).await?;
    }
    Ok(())
}

struct Encoder<'a> {
    reader: &'a ColumnReader,
    transform: Transform,
    sinks: &'a mut [ParitySink],
    /// The checksum table so far. It has 1/1024 of the size of the data columns, so at most 40 MiB.
    table: Vec<u8>,
}

impl StepConsumer for Encoder<'_> {
    async fn consume(&mut self, offset: u64, slices: Vec<ColumnSlice>) -> Result<(), StripeTaskError> {
        let parity = self.transform.apply(&slices.iter().map(|slice| slice.data.as_slice()).collect::<Vec<_>>());
        ColumnSlice::append_table_rows(&slices, &mut self.table);
        let range = offset..offset + slices[0].data.len() as u64;
        let bytes = slices.into_iter().map(|slice| self.reader.layout.stored_bytes(slice.column, &range)).sum();
        self.reader.node.metrics.encoded.inc_by(bytes);
        append_to_all(self.sinks, parity).await
    }
}

async fn append_to_all(sinks: &mut [ParitySink], parts: Vec<Vec<u8>>) -> Result<(), StripeTaskError> {
    join_all(sinks.iter_mut().zip(parts).map(|(sink, part)| sink.append(part.into()))).await.into_iter().collect()
}
