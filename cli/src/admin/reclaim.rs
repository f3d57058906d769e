//! `ashlar admin reclaim`: the space of removed files, at once.

use std::time::{Duration, Instant};

use client::health::Occupancy;
use client::{Admin, Client, Config, Reclaimed, RemovedSpace, TrashItem};
use types::{ByteSize, TrashId};

use super::named;
use crate::base::confirm::confirm;
use crate::base::exit::{Failure, complain};
use crate::base::output::{Output, count, local_minutes};
use crate::cluster::session;

/// Between two looks at how far it is.
const LOOK: Duration = Duration::from_millis(300);
/// Datanodes that delete nothing for so long do not answer, or their disks do not.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Removed files go to the trash first. After permanent deletion they can be restored with `ashlar admin undelete` for a \
                  grace period, and programs that have them open can read them for some time longer. This command ends all three stages: it \
                  empties the trash of all users and deletes the replicas from the datanodes."
)]
pub(crate) struct ReclaimArgs {
    /// Do not empty the trash
    #[arg(long)]
    keep_trash: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn run(config: Config, args: ReclaimArgs) -> Result<(), Failure> {
    session::run(config.clone(), async |client| {
        let admin = named(client.admin(), &config);
        let before = admin.removed_space().await?;
        if !args.yes {
            let removed = if args.keep_trash {
                "was permanently deleted".to_owned()
            } else {
                format!("is in the trash of all users or was permanently deleted ({} in all)", total(&before).human())
            };
            let what = format!(
                "this irreversibly erases all data that {removed}, and programs that still read removed files \
                 get errors"
            );
            confirm(&what, "nothing was changed")?;
        }
        // Nothing is removed if nothing can be freed. What was removed just now was not counted before.
        let deleted = admin.reclaim(None).await?.space;
        empty_trash(client, args.keep_trash).await?;
        wait(&admin, admin.reclaim(None).await?).await?;
        let after = admin.removed_space().await?;
        let trash = before.trash.get().saturating_sub(after.trash.get());
        let freed = deleted.get().saturating_add(trash);
        let mut out = Output::stdout();
        out.line(format!("{} are free again", ByteSize::new(freed).human()))?;
        out.flush()
    })
    .await
}

fn total(space: &RemovedSpace) -> ByteSize {
    ByteSize::new(space.trash.get().saturating_add(space.deleted.get()))
}

/// Removes for good what can be had back: user by user, since a whole trash is emptied in few steps.
async fn empty_trash(client: &Client, keep_trash: bool) -> Result<(), Failure> {
    if keep_trash {
        return Ok(client.empty_trash(client::BURIED, None).await?);
    }
    let mut last: Option<TrashItem> = None;
    while let Some(mut item) = client.trash_page(None, last.as_ref()).await?.0.into_iter().next() {
        client.empty_trash(item.uid, None).await?;
        // The next user follows behind all items of this one.
        item.item = TrashId::new(u64::MAX);
        last = Some(item);
    }
    Ok(())
}

/// Waits until the datanodes have deleted everything.
async fn wait(admin: &Admin, mut now: Reclaimed) -> Result<(), Failure> {
    if !now.pause.is_zero() {
        complain(&format!("the leader is new, and starts deleting in {} s", now.pause.as_secs() + 1));
    }
    let mut moved = Instant::now();
    while now.left > 0 {
        if moved.elapsed() > PATIENCE + now.pause {
            let left = count(now.left, "replica", "replicas");
            return Err(Failure::Failed(format!("{left} are not deleted yet; see ashlar admin doctor")));
        }
        tokio::time::sleep(LOOK).await;
        let next = admin.reclaim(Some(now)).await?;
        if (next.left, next.deleted) != (now.left, now.deleted) {
            moved = Instant::now();
        }
        now = next;
    }
    Ok(())
}

/// What `status` and `doctor` say of removed files that take space; nothing if none do.
pub(super) fn held(occupancy: &Occupancy) -> Option<String> {
    let mut parts = Vec::new();
    if occupancy.trash > 0 {
        parts.push(format!("{} in the trash", ByteSize::new(occupancy.trash).human()));
    }
    if let Some(until) = occupancy.deleted_until {
        let deleted = match occupancy.deleted {
            0 => "replicas".to_owned(),
            bytes => ByteSize::new(bytes).human(),
        };
        parts.push(format!("{deleted} deleted and free by {}", local_minutes(until)));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
