//! Waits for a cluster to become ready, which a successful test write proves.

use std::time::{Duration, Instant};

use client::{Client, Config, CreateOptions, Liveness};
use types::{ErrorKind, Path, Reason};

use crate::base::exit::{CliError, print_error};

/// How long a single-machine cluster may take to become ready. A longer delay needs an operator's attention.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until `replication` datanodes are alive and a write succeeds.
pub(crate) async fn wait(config: Config, replication: usize) -> Result<(), CliError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let config = Config { op_timeout: READY_TIMEOUT, ..config };
    let client = Client::connect(config).await?;
    let result = wait_for_writes(&client, replication, deadline).await;
    // A session that cannot be closed expires by itself.
    if let Err(error) = client.close().await {
        tracing::debug!(%error, "cannot close the session of the probe");
    }
    result
}

async fn wait_for_writes(client: &Client, replication: usize, deadline: Instant) -> Result<(), CliError> {
    loop {
        let reason = match datanodes_alive(client).await {
            Ok(live_count) if live_count < replication => {
                format!("{live_count} of {replication} datanodes have registered")
            }
            Ok(_) => match probe(client).await {
                Ok(()) => return Ok(()),
                // The cluster must keep running, or no operator could enable or replace the key of its root.
                Err(error)
                    if matches!(
                        error.reason(),
                        Some(Reason::KeyUnavailable | Reason::KeyDisabled | Reason::KeyDestroyed)
                    ) =>
                {
                    print_error(&format!("cannot write below /: {}", error.brief()));
                    return Ok(());
                }
                // These may be transient, as during a leader change or while a datanode registers again.
                Err(error) if matches!(error.kind(), ErrorKind::Retry | ErrorKind::Full) => error.brief(),
                Err(error) => return Err(error.into()),
            },
            Err(error) => error.brief(),
        };
        if Instant::now() > deadline {
            let seconds = READY_TIMEOUT.as_secs();
            return Err(CliError::Failed(format!(
                "the cluster is not ready after {seconds} s: {reason}; see its logs"
            )));
        }
        tracing::debug!(reason, "not ready yet");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn datanodes_alive(client: &Client) -> Result<usize, client::Error> {
    let report = client.admin().report().await?;
    Ok(report.iter().filter(|datanode| datanode.liveness == Liveness::Alive).count())
}

/// Writes an unnamed file through a full pipeline and then discards it.
async fn probe(client: &Client) -> Result<(), client::Error> {
    let path = Path::parse(b"/.ashlar-ready").expect("valid path");
    let inline_max = client.defaults().inline_max.get() as usize;
    let mut writer = client.create(&path, CreateOptions { atomic: true, ..CreateOptions::default() }).await?;
    writer.write(vec![0; inline_max + 1].into()).await?;
    writer.flush().await?;
    writer.abort().await
}
