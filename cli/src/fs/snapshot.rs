//! `ashlar fs snapshot`: manages the snapshots of directories.

mod diff;
mod ls;
pub(super) mod usage;

use std::time::Duration;

use client::{Client, Snapshot, SnapshotRestoreOptions, TransferProgress};
use types::{Path, shell_word};

use crate::base::confirm::confirm;
use crate::base::exit::{CliError, print_error, to_stderr};
use crate::base::output::{CommandOutput, SizeFormat, local_minutes};
use crate::cluster::remote::{self, RemotePath};
use crate::copy::transfer;

const DEFAULT_LIMIT: u32 = 256;
const BEFORE_RESTORE: &str = "before-restore-";

#[derive(Debug, clap::Args)]
pub(crate) struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, clap::Args)]
struct SnapshotDirArgs {
    /// Directory
    #[arg(value_name = "DIR", value_parser = remote::argument())]
    directory: RemotePath,
}

impl SnapshotDirArgs {
    const fn path(&self) -> &Path {
        &self.directory.path
    }
}

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Every command that reads accepts DIR/.snapshot/NAME, and so does the mount.")]
enum SnapshotCommand {
    /// Allow the owner of a directory to take snapshots of it; requires the superuser
    Allow {
        #[command(flatten)]
        target: SnapshotDirArgs,
        /// Maximum number of snapshots of the directory [default: its current limit, or 256]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1024))]
        limit: Option<u32>,
        /// Disallow snapshots; the directory must have no snapshots or schedules
        #[arg(long, conflicts_with = "limit")]
        off: bool,
    },
    /// Take a snapshot of a directory, and print its path
    Create {
        #[command(flatten)]
        target: SnapshotDirArgs,
        /// Name of the snapshot [default: the time in UTC]
        name: Option<String>,
    },
    /// List the snapshots of a directory, or the directories that allow snapshots
    Ls(ls::SnapshotLsArgs),
    /// List the changes since a snapshot, or between two snapshots
    Diff(diff::DiffArgs),
    /// Change a directory back to one of its snapshots
    #[command(
        after_help = "The current state is kept in a new snapshot. Stop other writers first. After an interruption, run the command again."
    )]
    Restore(SnapshotRestoreArgs),
    /// Rename a snapshot; its schedule then no longer deletes it
    Rename {
        #[command(flatten)]
        target: SnapshotDirArgs,
        /// Name of the snapshot
        name: String,
        /// New name
        new_name: String,
    },
    /// Permanently delete a snapshot
    Rm {
        #[command(flatten)]
        target: SnapshotDirArgs,
        /// Name of the snapshot
        name: String,
        /// Only show how much space the deletion would free
        #[arg(short = 'n', long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Have the cluster take snapshots of a directory at an interval
    #[command(
        after_help = "A directory has one schedule per interval. Only the superuser can delete snapshots that the superuser scheduled."
    )]
    Schedule {
        #[command(flatten)]
        target: SnapshotDirArgs,
        /// Interval, such as 1h or 7d
        #[arg(long, value_name = "DURATION", value_parser = types::duration::parse)]
        every: Duration,
        /// Number of snapshots to retain; older ones are deleted
        #[arg(long, value_name = "COUNT", required_unless_present = "off", value_parser = clap::value_parser!(u32).range(1..))]
        keep: Option<u32>,
        /// Remove the schedule with this interval, and leave its snapshots
        #[arg(long, conflicts_with = "keep")]
        off: bool,
    },
}

#[derive(Debug, clap::Args)]
struct SnapshotRestoreArgs {
    #[command(flatten)]
    target: SnapshotDirArgs,
    /// Name of the snapshot
    #[arg(required_unless_present = "latest")]
    name: Option<String>,
    /// Restore the newest snapshot whose name begins with this text
    #[arg(long, value_name = "PREFIX", conflicts_with = "name")]
    latest: Option<String>,
    /// Leave out the files whose encryption key is disabled, destroyed or unavailable, and list them
    #[arg(long)]
    skip_unreadable: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn run(client: &Client, args: SnapshotArgs) -> Result<(), CliError> {
    match args.command {
        SnapshotCommand::Allow { target, limit, off } => {
            allow(client, target.path(), if off { Some(0) } else { limit }).await
        }
        SnapshotCommand::Create { target, name } => create(client, target.path(), name).await,
        SnapshotCommand::Ls(args) => ls::run(client, args).await,
        SnapshotCommand::Diff(args) => diff::run(client, args).await,
        SnapshotCommand::Restore(args) => restore(client, args).await,
        SnapshotCommand::Rename { target, name, new_name } => {
            Ok(client.rename_snapshot(target.path(), &name, &new_name).await?)
        }
        SnapshotCommand::Rm { target, name, dry_run, yes } => remove(client, target.path(), &name, dry_run, yes).await,
        SnapshotCommand::Schedule { target, every, keep, off: _ } => {
            Ok(client.schedule_snapshots(target.path(), every, keep.unwrap_or(0)).await?)
        }
    }
}

async fn allow(client: &Client, directory: &Path, limit: Option<u32>) -> Result<(), CliError> {
    let limit = match limit {
        Some(limit) => limit,
        None => client.snapshots(directory).await?.map_or(DEFAULT_LIMIT, |allowed| allowed.limit),
    };
    Ok(client.allow_snapshots(directory, limit).await?)
}

async fn create(client: &Client, directory: &Path, name: Option<String>) -> Result<(), CliError> {
    let name = name
        .unwrap_or_else(|| humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string().replace(':', ""));
    let snapshot = client.create_snapshot(directory, &name).await?;
    let directory = directory.to_bytes();
    let mut out = CommandOutput::stdout();
    out.line([directory.strip_suffix(b"/").unwrap_or(&directory), b"/.snapshot/", snapshot.name.as_bytes()].concat())?;
    out.flush()
}

async fn remove(client: &Client, directory: &Path, name: &str, dry_run: bool, yes: bool) -> Result<(), CliError> {
    if dry_run || !yes {
        let snapshot = client.snapshot(directory, name).await?;
        let freed = SizeFormat::Human.show(client.snapshot_space(&snapshot).await?.exclusive.get());
        let created = local_minutes(snapshot.created);
        if dry_run {
            let mut out = CommandOutput::stdout();
            out.line(format!("deleting the snapshot {name} of {directory} would free about {freed}"))?;
            return out.flush();
        }
        let warning = format!(
            "this permanently deletes the snapshot {name} of {directory}, taken {created}, and frees about {freed}"
        );
        confirm(&warning, "nothing was deleted")?;
    }
    Ok(client.delete_snapshot(directory, name).await?)
}

async fn restore(client: &Client, args: SnapshotRestoreArgs) -> Result<(), CliError> {
    let directory = args.target.path();
    let snapshot = match args.name {
        Some(name) => client.snapshot(directory, &name).await?,
        None => latest_snapshot(client, directory, &args.latest.unwrap_or_default()).await?,
    };
    let name = &snapshot.name;
    let created = local_minutes(snapshot.created);
    if !args.yes {
        confirm(
            &format!("this changes {directory} back to the snapshot {name}, taken {created}"),
            "nothing was changed",
        )?;
    }
    let progress = TransferProgress::default();
    let earlier = latest_snapshot(client, directory, BEFORE_RESTORE).await.ok();
    let mut options = SnapshotRestoreOptions::default();
    options.skips_unreadable = args.skip_unreadable;
    let restore = client.restore_snapshot_with(&snapshot, options, &progress);
    let restored = transfer::with_progress("restored", &progress, restore).await;
    // A restore takes its snapshot before its first change.
    if restored.is_err()
        && let Ok(before) = latest_snapshot(client, directory, BEFORE_RESTORE).await
        && earlier.is_none_or(|earlier| earlier.id != before.id)
    {
        print_error(&format!(
            "{directory} is partly restored; correct the error below and run the command again, or restore {} to undo it",
            before.name
        ));
    }
    let Some(before) = restored? else {
        to_stderr(&format!("{directory} has not changed since the snapshot {name}\n"));
        return Ok(());
    };
    transfer::warn_of_omissions(&progress);
    let undo = format!("ashlar fs snapshot restore {} {}", shell_word(&directory.to_string()), before.name);
    to_stderr(&format!(
        "restored {directory} to the snapshot {name}: {}\nto undo it: {undo}\n",
        transfer::totals(&progress)
    ));
    Ok(())
}

async fn latest_snapshot(client: &Client, directory: &Path, prefix: &str) -> Result<Snapshot, CliError> {
    let mut snapshots = ls::snapshot_directory(client, directory).await?.snapshots.into_iter();
    let missing = || CliError::Failed(format!("{directory}: it has no snapshot whose name begins with {prefix:?}"));
    snapshots.rfind(|snapshot| snapshot.name.starts_with(prefix)).ok_or_else(missing)
}
