//! Scans trees through a mount, which reads ahead. A scan may fail during a fault, but must not return wrong data.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use client::{Client, MkdirOptions};
use integration_tests::thrasher::{OldTree, ScanMismatch, ThrasherRng};

use crate::keys::key_of_worker;
use crate::worker::path;
use crate::world::ThrasherState;

/// The interval between the halves of scans, which lets faults occur while the mount has prefetched files.
const INTERVAL: Duration = Duration::from_secs(2);

/// Scans until the end of the run, and removes each tree, which the ledger does not know.
pub(crate) async fn run(
    client: Client,
    mount_point: PathBuf,
    run_state: Arc<ThrasherState>,
    mut rng: ThrasherRng,
) -> Result<()> {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for round in (0_u64..).take_while(|_| !run_state.is_over()) {
        let root = format!("/scanned-{round}");
        client.mkdir(path(&root), MkdirOptions::default()).await?;
        client.set_directory_key(path(&root), key_of_worker(round)).await?;
        let scan = async {
            let tree = OldTree::create(&client, &root, &mount_point, &mut rng).await?;
            ticks.tick().await;
            tree.start_scan().await?;
            ticks.tick().await;
            tree.finish_scan(&client, &mut rng).await
        };
        let result = scan.await;
        run_state.count_and_log("scan", &result);
        if let Err(error) = result
            && error.is::<ScanMismatch>()
        {
            run_state.record_violation(error);
        }
        client.delete(path(&root), true).await?;
    }
    Ok(client.close().await?)
}
