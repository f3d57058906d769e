//! A load generator that keeps a fixed number of operations in flight and times each one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::report::latencies;

/// Runs `op(client, index)` for every index below `count`, `outstanding` at a time, spread over the clients.
///
/// Returns the latencies in nanoseconds, or the first error. Dropping the future aborts all operations.
pub(super) async fn run_concurrently<C, F, O>(
    clients: &[C],
    outstanding: u32,
    count: u64,
    op: F,
) -> anyhow::Result<Histogram<u64>>
where
    C: Clone + Send + Sync + 'static,
    F: Fn(C, u64) -> O + Clone + Send + 'static,
    O: Future<Output = anyhow::Result<()>> + Send,
{
    let next_index = Arc::new(AtomicU64::new(0));
    let mut workers = JoinSet::new();
    for client in clients.iter().cycle().take(outstanding as usize) {
        let client = client.clone();
        let next_index = Arc::clone(&next_index);
        let op = op.clone();
        workers.spawn(async move {
            let mut histogram = latencies();
            loop {
                let index = next_index.fetch_add(1, Ordering::Relaxed);
                if index >= count {
                    return anyhow::Ok(histogram);
                }
                let started = Instant::now();
                op(client.clone(), index).await?;
                histogram.record(started.elapsed().as_nanos() as u64)?;
            }
        });
    }
    let mut merged_histogram = latencies();
    while let Some(worker) = workers.join_next().await {
        merged_histogram.add(worker??)?;
    }
    Ok(merged_histogram)
}
