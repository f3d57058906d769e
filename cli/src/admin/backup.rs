//! `ashlar admin backup`: writes a backup of all metadata to a file or to stdout.

use std::fs::File;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};

use client::{Backup, Config};
use types::ByteSize;

use super::admin;
use crate::base::exit::{CliError, print_error};
use crate::base::new_file::AtomicFile;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The cluster stays online. The backup contains all names, attributes, users and keys as of one moment, but not the content \
                  of files above the inline limit, which is on the datanodes. Keep it confidential. Use `ashlar restore` to restore it.

Store it in S3:
  file=ashlar-$(date +%F); ashlar admin backup $file && aws s3 cp $file s3://my-bucket/

Do not pipe it into an upload: if the backup fails, the upload replaces the previous one with an empty object."
)]
pub(crate) struct BackupArgs {
    /// Back up the most up-to-date namenode after the quorum is permanently lost; the latest changes may be missing
    #[arg(long)]
    without_leader: bool,
    /// Output file, or - for standard output
    file: PathBuf,
}

pub(crate) async fn run(config: Config, args: BackupArgs) -> Result<(), CliError> {
    let admin = admin(&config);
    let backup = if args.without_leader { admin.backup_without_leader().await? } else { admin.backup().await? };
    if args.file == Path::new("-") {
        write(backup, &mut stdout().lock(), &args.file).await?;
        return Ok(());
    }
    let local_error = |error: std::io::Error| CliError::local(&args.file, &error);
    // A pipe or a device is written to, never replaced.
    if std::fs::metadata(&args.file).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
        let mut file = File::options().write(true).open(&args.file).map_err(local_error)?;
        return write(backup, &mut file, &args.file).await.map(drop);
    }
    let output = AtomicFile::create(&args.file, 0o600).map_err(local_error)?;
    let length = write(backup, &mut output.file(), &args.file).await?;
    // Sync before publishing, so that a crash cannot replace the previous backup with a partial one.
    output.file().sync_all().map_err(local_error)?;
    output.publish(true).and_then(|()| sync_directory(&args.file)).map_err(local_error)?;
    let mut out = CommandOutput::stdout();
    out.line(format!("{}: {} of metadata", args.file.display(), ByteSize::new(length).human()))?;
    out.flush()
}

/// Streams the backup to `writer` and returns its length in bytes. `name` is used in errors.
async fn write(mut backup: Backup, writer: &mut impl Write, name: &Path) -> Result<u64, CliError> {
    let mut length = 0;
    while let Some(bytes) = backup.next().await? {
        writer.write_all(&bytes).map_err(|error| CliError::local(name, &error))?;
        length += bytes.len() as u64;
    }
    writer.flush().map_err(|error| CliError::local(name, &error))?;
    // Standard output may be the backup itself.
    if !backup.master_keys().is_empty() {
        print_error(&format!(
            "a restore needs these master keys, which the backup lacks: {}",
            backup.master_key_versions().join(" ")
        ));
    }
    Ok(length)
}

fn sync_directory(file: &Path) -> std::io::Result<()> {
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent)?.sync_all()
}
