//! `ashlar admin decommission --volume` and `recommission --volume`: start and cancel the drain of one volume.

use std::path::Path;
use std::time::Duration;

use client::{Config, DatanodeReport, VolumeDetails, VolumeDrain};
use types::StorageId;

use super::admin;
use super::nodes::{confirm_stop, name, with_leader_first};
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct DrainOptions {
    pub(super) wait: bool,
    pub(super) confirm: bool,
}

pub(super) async fn drain(
    config: &Config,
    datanode: &DatanodeReport,
    path: &Path,
    options: DrainOptions,
) -> Result<(), CliError> {
    let volumes = admin(config).volumes().await?;
    let (storage, subject) = find(&volumes, datanode, path)?;
    let is_spare = |other: &VolumeDetails| {
        other.node == datanode.node
            && other.storage != Some(storage)
            && other.failure.is_none()
            && other.drain.is_none()
    };
    if options.confirm && !volumes.iter().any(is_spare) {
        confirm_stop(config, datanode, "; it has no other volume in service").await?;
    }
    admin(config).drain_volume(storage, true).await?;
    let mut out = CommandOutput::stdout();
    let mut previous = String::new();
    if !options.wait {
        out.line(format!("{subject} is being drained; see ashlar admin status"))?;
        return out.flush();
    }
    loop {
        let volumes = admin(&with_leader_first(config.clone()).await).volumes().await?;
        let volume = volumes.iter().find(|volume| volume.storage == Some(storage));
        let Some(drain) = volume.and_then(|volume| volume.drain) else {
            return Err(CliError::Failed(format!("{subject} was removed or returned to service meanwhile")));
        };
        let line = format!("{subject}{}", progress(drain));
        if line != previous {
            out.line(&line)?;
            out.flush()?;
        }
        if drain.complete {
            return Ok(());
        }
        previous = line;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn cancel(config: &Config, datanode: &DatanodeReport, path: &Path) -> Result<(), CliError> {
    let (storage, subject) = find(&admin(config).volumes().await?, datanode, path)?;
    admin(config).drain_volume(storage, false).await?;
    let mut out = CommandOutput::stdout();
    out.line(format!("{subject} is in service"))?;
    out.flush()
}

/// Returns the id of a volume, and its description for messages.
fn find(volumes: &[VolumeDetails], datanode: &DatanodeReport, path: &Path) -> Result<(StorageId, String), CliError> {
    let node_volumes = || volumes.iter().filter(|volume| volume.node == datanode.node && volume.storage.is_some());
    match node_volumes().find(|volume| volume.path == path).and_then(|volume| volume.storage) {
        Some(storage) => Ok((storage, format!("volume {} of {}", path.display(), name(datanode)))),
        None => {
            let known: Vec<String> = node_volumes().map(|volume| volume.path.display().to_string()).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            Err(CliError::Failed(format!("{} has no volume {}; it reports {known}", name(datanode), path.display())))
        }
    }
}

fn progress(drain: VolumeDrain) -> String {
    match (drain.left, drain.stuck) {
        _ if drain.complete => " is drained; remove it from `volumes`, and restart the datanode".to_owned(),
        (None, _) => ": the leader has not scanned all blocks yet".to_owned(),
        (Some(0), _) => ": no block is left; the leader is verifying this".to_owned(),
        (Some(left), 0) => format!(": {} left", count(left, "block", "blocks")),
        (Some(left), stuck) => format!(
            ": {} left, {stuck} of them without a source or a target for a copy",
            count(left, "block", "blocks")
        ),
    }
}
