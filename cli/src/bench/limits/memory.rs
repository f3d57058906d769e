//! Copying and checksumming memory on one core.

use std::hint::black_box;

use types::checksum::CHUNK;

use super::{BenchTarget, CHUNK_BYTES, for_each_chunk};
use crate::bench::cost::CostMeter;
use crate::bench::report::BenchSample;

/// The size of the copy buffers. It exceeds any CPU cache, so that main memory is measured.
const COPY_AREA: usize = 256 << 20;

pub(super) fn memcpy(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let source = vec![7_u8; COPY_AREA];
    let mut destination = vec![1_u8; COPY_AREA];
    let mut offset = 0;
    let meter = CostMeter::start();
    for_each_chunk(target.bytes, &target.stop, |length| {
        black_box(&mut destination)[offset..offset + length]
            .copy_from_slice(&black_box(&source)[offset..offset + length]);
        offset = (offset + CHUNK_BYTES) % COPY_AREA;
        Ok(())
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}

/// Measures CRC-32 per chunk on a buffer in the CPU cache, as for a packet that has just arrived.
pub(super) fn crc32(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let buffer = vec![7_u8; CHUNK_BYTES];
    let meter = CostMeter::start();
    for_each_chunk(target.bytes, &target.stop, |length| {
        for chunk in black_box(&buffer)[..length].chunks(CHUNK) {
            black_box(crc32fast::hash(chunk));
        }
        Ok(())
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}
