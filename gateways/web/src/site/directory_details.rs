//! The quotas, storage class and snapshots on the page of a directory. All are read with the rights of the user.

use std::time::Duration;

use client::{Attributes, Client, Snapshot, SnapshotSchedule};
use futures::future::{join_all, try_join_all};
use types::{Path, count, thousands};

use super::page::{format_time, interval, percent, printable, size};
use super::path::{encode, encode_query};

/// The number of snapshots on the page of their directory. `.snapshot` lists all.
const NEWEST_SNAPSHOTS: usize = 5;
/// The time for which a page waits for the size of a snapshot, which takes longer the more extents have changed.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings that apply to a directory. A section that cannot be read shows its error instead of failing the page.
pub(super) struct DirectoryDetails {
    /// The limits of the directory and of its ancestors, nearest first.
    pub(super) quotas: Result<Vec<QuotaMeter>, String>,
    pub(super) class: Result<ClassCard, String>,
    /// The snapshots, if the directory allows them.
    pub(super) snapshots: Option<SnapshotsCard>,
}

pub(super) struct QuotaMeter {
    pub(super) usage: String,
    pub(super) percent: u64,
    pub(super) source: String,
}

pub(super) struct ClassCard {
    pub(super) name: String,
    pub(super) stages: String,
    pub(super) source: String,
}

pub(super) struct SnapshotsCard {
    pub(super) count: String,
    pub(super) schedules: Vec<String>,
    pub(super) newest: Vec<SnapshotLink>,
    pub(super) is_standby: bool,
}

pub(super) struct SnapshotLink {
    pub(super) name: String,
    pub(super) href: String,
    pub(super) created: String,
    pub(super) held: String,
    pub(super) exclusive: String,
}

impl DirectoryDetails {
    pub(super) async fn read(client: &Client, path: &Path) -> Self {
        let (quotas, class, snapshots) =
            tokio::join!(read_quotas(client, path), read_class(client, path), read_snapshots(client, path));
        Self { quotas: quotas.map_err(|error| error.brief()), class: class.map_err(|error| error.brief()), snapshots }
    }
}

/// Describes where a setting that applies to `path` comes from.
fn describe_source(source: &Path, path: &Path) -> String {
    if source == path { "set here".to_owned() } else { format!("set on {}", printable(&source.to_bytes())) }
}

async fn read_quotas(client: &Client, path: &Path) -> Result<Vec<QuotaMeter>, client::Error> {
    let ancestry: Vec<_> = std::iter::successors(Some(path.clone()), |path| Some(path.split_last()?.0)).collect();
    let attributes = try_join_all(ancestry.iter().map(|directory| client.stat(directory))).await?;
    let mut meters = Vec::new();
    for (directory, Attributes { quota, usage, .. }) in ancestry.iter().zip(attributes) {
        let Some((quota, usage)) = quota.zip(usage) else { continue };
        let meter = |used, limit, format: fn(u64) -> String, unit| QuotaMeter {
            usage: format!("{} of {} {unit}", format(used), format(limit)),
            percent: if used >= limit { 100 } else { percent(used, limit) },
            source: describe_source(directory, path),
        };
        let inodes = usage.files + usage.directories;
        meters.extend(quota.raw_bytes.map(|limit| meter(usage.raw_bytes, limit, size, "with replicas")));
        meters.extend(quota.inodes.map(|limit| meter(inodes, limit, thousands, "files and directories")));
    }
    Ok(meters)
}

async fn read_class(client: &Client, path: &Path) -> Result<ClassCard, client::Error> {
    let admin = client.admin();
    let (policy, catalog) = tokio::try_join!(client.directory_class(path), admin.storage_classes())?;
    let (name, source) = match policy {
        Some((name, source)) => (name, describe_source(&source, path)),
        None => (catalog.default, "the cluster's default".to_owned()),
    };
    let stages = catalog.classes.iter().filter(|class| class.name == name).flat_map(|class| &class.stages);
    let stages = stages.map(ToString::to_string).collect::<Vec<_>>().join(" ");
    Ok(ClassCard { name, stages, source })
}

async fn read_snapshots(client: &Client, path: &Path) -> Option<SnapshotsCard> {
    // Older namenodes do not support this request.
    let directory = client.snapshots(path).await.ok()??;
    let newest = directory.snapshots.iter().rev().take(NEWEST_SNAPSHOTS);
    let newest: Vec<_> = newest.map(|snapshot| snapshot_link(client, path, snapshot)).collect();
    Some(SnapshotsCard {
        count: format!("{} of at most {}", thousands(directory.count.into()), thousands(directory.limit.into())),
        schedules: directory.schedules.iter().map(describe_schedule).collect(),
        newest: join_all(newest).await,
        is_standby: directory.standby.is_some(),
    })
}

fn describe_schedule(schedule: &SnapshotSchedule) -> String {
    let retention = count(schedule.keep.into(), "snapshot", "snapshots");
    format!(
        "Every {}, keeping {retention}; the next is due at {}",
        interval(schedule.every),
        format_time(schedule.next)
    )
}

async fn snapshot_link(client: &Client, directory: &Path, snapshot: &Snapshot) -> SnapshotLink {
    let [held, exclusive] = match tokio::time::timeout(MEASURE_TIMEOUT, client.snapshot_space(snapshot)).await {
        Ok(Ok(space)) => [space.held.get(), space.exclusive.get()].map(size),
        Ok(Err(_)) | Err(_) => ["unknown"; 2].map(str::to_owned),
    };
    let segment = encode_query(snapshot.name.as_bytes());
    SnapshotLink {
        name: printable(snapshot.name.as_bytes()),
        href: format!("/files/{}/.snapshot/{segment}", encode(directory)).replacen("//", "/", 1),
        created: format_time(snapshot.created),
        held,
        exclusive,
    }
}
