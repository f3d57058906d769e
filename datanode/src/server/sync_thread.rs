//! Serves a writer that syncs often, such as a write journal, on one thread that receives, stores and acknowledges.
//!
//! 1. The thread unlocks the hop only while it stores. The task of the connection then sends the progress reports.
//! 2. The thread returns the hop to the task at the first event that is not a small sync, and when the writer is idle.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit};
use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::hop::PipelineHop;

/// The number of consecutive small syncs after which a writer gets a thread, if one is available.
const MIN_SYNCS: u32 = 8;
/// The time for which the task waits for the next sync before it stops the thread.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

type LockedHop = OwnedMutexGuard<PipelineHop>;

/// Runs a hop until its write has ended.
pub(super) async fn run(hop: PipelineHop) -> LockedHop {
    let shared_hop = Arc::new(Mutex::new(hop));
    let mut hop = Arc::clone(&shared_hop).lock_owned().await;
    while !hop.has_ended() {
        hop.step().await;
        if let Some(permit) = hop.claim_thread(MIN_SYNCS) {
            run_on_thread(hop, permit).await;
            hop = Arc::clone(&shared_hop).lock_owned().await;
        }
    }
    hop
}

/// Returns when the thread has ended or could not start, or the write has failed. Cancelling it stops the thread.
async fn run_on_thread(hop: LockedHop, permit: OwnedSemaphorePermit) {
    let shared_hop = Arc::clone(OwnedMutexGuard::mutex(&hop));
    let stop = CancellationToken::new();
    let _stop_on_drop = stop.clone().drop_guard();
    let ended = CancellationToken::new();
    let thread = {
        let stop = stop.clone();
        let end_on_drop = ended.clone().drop_guard();
        let task_runtime = Handle::current();
        move || {
            if let Err(error) = serve(hop, &stop, &task_runtime) {
                debug!(%error, "cannot move a connection between threads");
            }
            drop((permit, end_on_drop));
        }
    };
    match std::thread::Builder::new().name("synced-writer".to_owned()).spawn(thread) {
        Ok(_) => supervise(&shared_hop, &stop, &ended).await,
        Err(error) => debug!(%error, "cannot start a thread for a writer"),
    }
}

/// Serves small syncs on the current thread, which also polls the socket meanwhile.
fn serve(mut hop: LockedHop, stop: &CancellationToken, task_runtime: &Handle) -> io::Result<()> {
    let shared_hop = Arc::clone(OwnedMutexGuard::mutex(&hop));
    let runtime = Builder::new_current_thread().enable_all().build()?;
    hop.upstream.move_to(runtime.handle())?;
    runtime.block_on(async {
        // Let the runtime see that the socket is writable. If a packet is already buffered, nothing else polls it before
        // the first sync, during which the supervisor must send.
        tokio::task::yield_now().await;
        let mut stopped = std::pin::pin!(stop.cancelled());
        while !hop.has_ended() {
            let event = tokio::select! {
                biased;
                () = &mut stopped => break,
                event = hop.next_event() => event,
            };
            hop.handle(event).await;
            let Some(batch) = hop.take_small_sync() else { break };
            drop(hop);
            let event = batch.store_blocking();
            hop = Arc::clone(&shared_hop).lock_owned().await;
            hop.handle(event).await;
        }
        hop.upstream.move_to(task_runtime)
    })
}

/// Ticks the hop while the thread waits for the disk, and stops an idle thread.
async fn supervise(shared_hop: &Mutex<PipelineHop>, stop: &CancellationToken, ended: &CancellationToken) {
    while !ended.is_cancelled() {
        let Ok(mut hop) = timeout(IDLE_TIMEOUT, shared_hop.lock()).await else {
            stop.cancel();
            continue;
        };
        hop.tick().await;
        // Without a deadline, the write has failed or the thread has returned the hop.
        let Some(deadline) = hop.deadline() else { return };
        drop(hop);
        ended.run_until_cancelled(sleep_until(deadline)).await;
    }
}
