//! `ashlar admin reclaim`: frees the space of removed files immediately.

use std::time::{Duration, Instant};

use client::health::{Assessment, Occupancy};
use client::{Admin, Client, Config, DatanodeReport, Liveness, Reclaimed, RemovedSpace, TrashItem};
use types::{ByteSize, TrashId};

use super::with_user_name;
use crate::base::confirm::confirm;
use crate::base::exit::{CliError, print_error};
use crate::base::output::{CommandOutput, count, local_minutes};
use crate::cluster::session;

/// The time between two queries of the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The maximum time to wait for datanodes that make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of reclaim rounds. Compaction turns blocks into dead members of stripes, and retirement turns
/// those into replicas that await deletion.
const MAX_ROUNDS: usize = 3;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Removed files go to the trash first. After permanent deletion they can be restored with `ashlar admin undelete` for a \
                  grace period, and programs that have them open can read them for some time longer. This command ends all three stages: it \
                  empties the trash of all users and deletes the replicas from the datanodes. It also starts the compaction of largely \
                  overwritten blocks and the retirement of stripes with deleted blocks, and prints what the datanodes have freed."
)]
pub(crate) struct ReclaimArgs {
    /// Do not empty the trash
    #[arg(long)]
    keep_trash: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Longest wait for compaction and for the retirement of stripes, which continue afterwards
    #[arg(long, value_name = "TIME", default_value = "45s", value_parser = types::duration::parse)]
    wait: Duration,
}

pub(crate) async fn run(config: Config, args: ReclaimArgs) -> Result<(), CliError> {
    session::run(config.clone(), async |client| {
        let admin = with_user_name(client.admin(), &config);
        let removed_space = admin.removed_space().await?;
        if !args.yes {
            let scope = if args.keep_trash {
                "was permanently deleted".to_owned()
            } else {
                format!(
                    "is in the trash of all users or was permanently deleted ({} in all)",
                    total_size(&removed_space).human()
                )
            };
            let warning = format!(
                "this irreversibly erases all data that {scope}, and programs that still read removed files \
                 get errors"
            );
            confirm(&warning, "nothing was changed")?;
        }
        let used_before = used_space(&admin).await?;
        // Reclaim first, so that the trash is kept if the leader refuses.
        admin.reclaim(None).await?;
        empty_trash(client, args.keep_trash).await?;
        let deadline = Instant::now() + args.wait;
        for _ in 0..MAX_ROUNDS {
            wait_for_deletion(&admin, admin.reclaim(None).await?, deadline).await?;
            let remaining_space = admin.removed_space().await?;
            if remaining_space.deleted == ByteSize::ZERO && remaining_space.in_stripes == ByteSize::ZERO {
                break;
            }
        }
        let freed_bytes = used_before.saturating_sub(used_space(&admin).await?);
        let mut out = CommandOutput::stdout();
        out.line(format!("{} are free again", ByteSize::new(freed_bytes).human()))?;
        let occupancy = Assessment::ask(&config).await.detailed_overview().occupancy;
        occupancy.iter().flat_map(describe_retained_space).try_for_each(|line| out.line(line))?;
        out.flush()
    })
    .await
}

/// Returns the bytes used by replicas on all datanodes. Waits for a new heartbeat from each live one, because an older
/// report may miss the latest writes.
async fn used_space(admin: &Admin) -> Result<u64, CliError> {
    let started = Instant::now();
    loop {
        let elapsed = started.elapsed();
        let datanodes = admin.report().await?;
        let is_current =
            |datanode: &DatanodeReport| datanode.liveness != Liveness::Alive || datanode.last_heartbeat < elapsed;
        let stale_count = datanodes.iter().filter(|datanode| !is_current(datanode)).count() as u64;
        if stale_count == 0 || elapsed > STALL_TIMEOUT {
            if stale_count > 0 {
                let stale_count = count(stale_count, "datanode has", "datanodes have");
                print_error(&format!(
                    "{stale_count} not reported in time, so the freed space may differ from the printed figure"
                ));
            }
            return Ok(datanodes.iter().flat_map(|datanode| &datanode.storages).map(|volume| volume.used.get()).sum());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns one line for each category of space that is allocated but not used by a visible file.
fn describe_retained_space(occupancy: &Occupancy) -> impl Iterator<Item = String> {
    let categories = [
        (occupancy.trash, "remain in the trash"),
        (occupancy.snapshots, "are held by snapshots; see ashlar fs snapshot ls"),
        (occupancy.uploads, "are in incomplete uploads; see ashlar object multipart ls"),
        (occupancy.retained, "are retained for the last backup"),
        (occupancy.deleted.saturating_sub(occupancy.retained), "were removed meanwhile, and are in their grace period"),
        (occupancy.in_stripes, "are deleted blocks in stripes that are not retired yet; see ashlar admin status"),
        (occupancy.overwritten, "were overwritten in blocks that are still in use"),
    ];
    categories
        .into_iter()
        .filter(|(bytes, _)| *bytes > 0)
        .map(|(bytes, label)| format!("{} {label}", ByteSize::new(bytes).human()))
}

fn total_size(space: &RemovedSpace) -> ByteSize {
    ByteSize::new(space.trash.get().saturating_add(space.deleted.get()))
}

/// Permanently deletes all restorable files, or only the soft-deleted ones with `keep_trash`. Works user by user,
/// because a whole trash is emptied in a few commands.
async fn empty_trash(client: &Client, keep_trash: bool) -> Result<(), CliError> {
    if keep_trash {
        return Ok(client.empty_trash(client::BURIED, None).await?);
    }
    let mut cursor: Option<TrashItem> = None;
    while let Some(mut item) = client.trash_page(None, cursor.as_ref()).await?.0.into_iter().next() {
        client.empty_trash(item.uid, None).await?;
        // Move the cursor past all items of this user.
        item.item = TrashId::new(u64::MAX);
        cursor = Some(item);
    }
    Ok(())
}

/// Waits until the datanodes have deleted all replicas, and until `deadline` for compaction and stripe retirement.
async fn wait_for_deletion(admin: &Admin, mut progress: Reclaimed, deadline: Instant) -> Result<(), CliError> {
    if !progress.pause.is_zero() {
        print_error(&format!("the leader is new, and starts deleting in {} s", progress.pause.as_secs() + 1));
    }
    let mut last_progress = Instant::now();
    while progress.left > 0 || (progress.is_rewriting && Instant::now() < deadline) {
        if progress.left > 0 && last_progress.elapsed() > STALL_TIMEOUT + progress.pause {
            let remaining_replicas = count(progress.left, "replica", "replicas");
            return Err(CliError::Failed(format!("{remaining_replicas} are not deleted yet; see ashlar admin doctor")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let next = admin.reclaim(Some(progress)).await?;
        if (next.left, next.deleted) != (progress.left, progress.deleted) {
            last_progress = Instant::now();
        }
        progress = next;
    }
    Ok(())
}

/// Describes the space that removed files still occupy, or returns `None` if there is none.
pub(super) fn describe_unfreed(occupancy: &Occupancy) -> Option<String> {
    let mut parts = Vec::new();
    if occupancy.trash > 0 {
        parts.push(format!("{} in the trash", ByteSize::new(occupancy.trash).human()));
    }
    if let Some(until) = occupancy.deleted_until {
        let deleted_size = match occupancy.deleted {
            0 => "replicas".to_owned(),
            bytes => ByteSize::new(bytes).human(),
        };
        parts.push(format!("{deleted_size} deleted and free by {}", local_minutes(until)));
    }
    if occupancy.retained > 0 {
        parts.push(format!("of which {} for the last backup", ByteSize::new(occupancy.retained).human()));
    }
    if occupancy.in_stripes > 0 {
        parts.push(format!("{} in stripes", ByteSize::new(occupancy.in_stripes).human()));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
