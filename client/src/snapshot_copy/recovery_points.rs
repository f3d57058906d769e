//! The history of a mirror's target. Snapshot schedules keep it, and the cluster runs them at the end of a round.

use std::time::Duration;

use types::{Code, Reason};

use super::refusal;
use crate::client::Client;
use crate::model::error::Error;
use crate::model::snapshot::SnapshotDirectory;

/// The maximum number of snapshots that a round needs at once, plus one spare.
const WORKING_SNAPSHOTS: u32 = 6;

/// An interval, and the number of its recovery points that are kept.
pub(super) type RetentionRule = (Duration, u32);

/// Raises the limit of a directory's snapshots until it holds the history.
pub(super) async fn raise_limit(
    client: &Client,
    directory: &SnapshotDirectory,
    rules: &[RetentionRule],
    own_prefix: &str,
) -> Result<(), Error> {
    let is_replaced = |every: Duration| rules.iter().any(|(interval, _)| *interval == every);
    let other_schedules = directory.schedules.iter().filter(|schedule| !is_replaced(schedule.every));
    let retention_counts = rules.iter().map(|(_, count)| *count).chain(other_schedules.map(|schedule| schedule.keep));
    let is_scheduled = |every| is_replaced(every) || directory.schedules.iter().any(|schedule| schedule.every == every);
    let other_snapshots = directory
        .snapshots
        .iter()
        .filter(|snapshot| !snapshot.schedule.is_some_and(is_scheduled) && !snapshot.name.starts_with(own_prefix));
    let required_limit = retention_counts.fold(WORKING_SNAPSHOTS + other_snapshots.count() as u32, u32::saturating_add);
    if rules.is_empty() || required_limit <= directory.limit {
        return Ok(());
    }
    match client.allow_snapshots(directory.inode, required_limit).await {
        Err(error) if error.reason() == Some(Reason::NotSuperuser) => {
            let message = format!(
                "the history needs a limit of {required_limit} snapshots; the superuser can set it with `ashlar fs snapshot allow`"
            );
            Err(refusal("mirror to", &directory.path, Code::InvalidArgument, message))
        }
        result => result,
    }
}

/// Sets the schedules that differ from the rules. Matching ones are left alone, because they may belong to the
/// superuser.
pub(super) async fn schedule(
    client: &Client,
    directory: &SnapshotDirectory,
    rules: &[RetentionRule],
) -> Result<(), Error> {
    for &(every, keep) in rules {
        if !directory.schedules.iter().any(|schedule| (schedule.every, schedule.keep) == (every, keep)) {
            client.schedule_snapshots(directory.inode, every, keep).await?;
        }
    }
    Ok(())
}
