//! Reads the whole state slowly, so that damage is found while the other members still have intact copies.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::state::store::StateStore;

/// Together these give 2.5 MiB a second, or 200 GiB a day.
const PAGE_BYTES: usize = 256 << 10;
const PAGE_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two passes.
const PASS_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Scrubs until the future is dropped; `tasks` tracks the last read. The first pass begins at once, because a restart forgets
/// known damage.
pub(crate) async fn run(store: Arc<StateStore>, tasks: TaskTracker) {
    loop {
        let mut next = Some(Vec::new());
        while let Some(from) = next.take() {
            tokio::time::sleep(PAGE_INTERVAL).await;
            let store = Arc::clone(&store);
            match tasks.spawn_blocking(move || store.scrub(&from, PAGE_BYTES)).await {
                Ok(Ok(key)) => next = key,
                Ok(Err(error)) => warn!(%error, "the scrub of the state has failed"),
                Err(error) => debug!(%error, "the scrub of the state was cancelled"),
            }
        }
        tokio::time::sleep(PASS_INTERVAL).await;
    }
}
