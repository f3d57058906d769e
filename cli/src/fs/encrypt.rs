//! `ashlar fs encrypt`: encrypts existing files, or moves them to another key.

use client::{Admin, Client, Config, Kind, OldCopies, ReencryptionKey, is_in_snapshot};
use types::ByteSize;

use crate::base::accounts;
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{CommandOutput, count};
use crate::base::progress::ProgressDisplay;
use crate::cluster::directory_keys::describe_other_keys;
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Needs the superuser. The work ends with this command, and a repeated command rewrites only what \
                        is left. For files that are created later, use `ashlar admin policy set key NAME --path DIR`."
)]
pub(crate) struct EncryptArgs {
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Encrypt every file below directories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Use this key instead of the key of each file's directory
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// Keep the key of each encrypted file, and only use its active version
    #[arg(long, conflicts_with = "key")]
    keep_keys: bool,
    /// Give files the key of their directory even if another one was chosen for them
    #[arg(long, conflicts_with_all = ["key", "keep_keys"])]
    replace_keys: bool,
}

impl EncryptArgs {
    fn key(&self) -> ReencryptionKey<'_> {
        match &self.key {
            Some(name) => ReencryptionKey::Named(name),
            None if self.keep_keys => ReencryptionKey::Own,
            None if self.replace_keys => ReencryptionKey::DirectoryReplacingChosen,
            None => ReencryptionKey::Directory,
        }
    }
}

pub(crate) async fn run(client: &Client, config: &Config, args: EncryptArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let roots = remote::expand_all(client, &args.paths, &mut failures).await?;
    let progress = ProgressDisplay::new("encrypted", None);
    let mut encryptor = TreeEncryptor {
        admin: accounts::user_name(config.user.uid)
            .map_or_else(|| client.admin(), |name| client.admin().on_behalf_of(&name)),
        failures: failures.with_progress(&progress),
        progress,
        notes: Vec::new(),
    };
    let result = encryptor.encrypt_all(&roots, &args).await;
    encryptor.progress.end(result.is_ok());
    for root in roots.iter().filter(|root| result.is_ok() && args.recursive && root.attributes.is_directory()) {
        let key = client.directory_key(&root.path).await?.map(|(key, _)| key);
        encryptor.notes.extend(describe_other_keys(client, &root.path, key.as_deref()).await);
    }
    let mut out = CommandOutput::stdout();
    encryptor.notes.iter().try_for_each(|note| out.line(note))?;
    out.flush()?;
    result.and(encryptor.failures.result())
}

struct TreeEncryptor {
    admin: Admin,
    progress: ProgressDisplay,
    failures: FailureTracker,
    /// The lines about content that is not under the key.
    notes: Vec<String>,
}

impl TreeEncryptor {
    async fn encrypt_all(&mut self, roots: &[ResolvedPath], args: &EncryptArgs) -> Result<(), CliError> {
        for root in roots {
            match root.attributes.kind {
                _ if is_in_snapshot(root.attributes.inode) => self.refuse(root, "snapshots cannot be rewritten")?,
                Kind::Directory if !args.recursive => {
                    self.refuse(root, "is a directory; -R encrypts every file below it")?
                }
                Kind::Directory | Kind::File => self.encrypt(root, args.key()).await?,
                _ => self.refuse(root, "is not a regular file")?,
            }
        }
        Ok(())
    }

    fn refuse(&mut self, root: &ResolvedPath, reason: &str) -> Result<(), CliError> {
        self.failures.add(CliError::Failed(format!("{}: {reason}", root.path)))
    }

    async fn encrypt(&mut self, root: &ResolvedPath, key: ReencryptionKey<'_>) -> Result<(), CliError> {
        let path = &root.path;
        let interrupted = |error: client::Error| {
            CliError::Failed(format!("{}; a repeated command rewrites only what is left", error.about(path)))
        };
        let mut work = self.admin.reencrypt_with(root.place(), key).await.map_err(|error| error.about(path))?;
        let mut keyless_files = 0;
        let mut rekeyed_files = 0;
        let mut has_keys = false;
        let mut has_changes = false;
        while let Some(report) = work.next().await.map_err(interrupted)? {
            self.progress.bytes(usize::try_from(report.rewritten_bytes).unwrap_or(usize::MAX));
            (0..report.changed_files).for_each(|_| self.progress.file_done());
            (0..report.current_files).for_each(|_| self.progress.up_to_date());
            keyless_files += report.keyless_files;
            rekeyed_files += report.rekeyed_files;
            has_changes |= report.changed_files > 0;
            has_keys |= report.changed_files > 0 || report.current_files > 0 || !report.skipped.is_empty();
            for file in report.skipped {
                let path = String::from_utf8_lossy(&file.path);
                self.failures.add(CliError::Failed(format!("{path}: skipped: {}", file.reason)))?;
            }
            self.notes.extend(report.old_copies.iter().flat_map(describe).map(|note| format!("{path}: {note}")));
        }
        if rekeyed_files > 0 {
            self.notes.push(format!("{path}: {} another key", count(rekeyed_files, "file got", "files got")));
        }
        if has_changes {
            self.notes.push(format!(
                "{path}: old copies of small files remain on the namenodes until `ashlar admin purge-state`"
            ));
        }
        if keyless_files > 0 && !has_keys {
            return self.refuse(root, "no key applies; use --key, or `ashlar admin policy set key NAME --path DIR`");
        }
        if keyless_files > 0 {
            let files = count(keyless_files, "file stays", "files stay");
            self.notes.push(format!("{path}: {files} in plaintext, in directories without a key"));
        }
        Ok(())
    }
}

/// Returns a line for each place in which old content remains.
fn describe(old: &OldCopies) -> Vec<String> {
    let places = [
        (old.shared_bytes, "in blocks that other files share; encrypt or delete these clones"),
        (old.snapshot_bytes, "in snapshots, until they are deleted"),
        (old.backup_bytes, "for a backup, until the next `ashlar admin backup`"),
        (old.stripe_bytes, "in stripes, until they are retired; `ashlar admin reclaim --keep-trash` starts that"),
        (old.removed_bytes, "for delete_grace, or until `ashlar admin reclaim --keep-trash`"),
    ];
    let line = |(bytes, place)| format!("the old copy of {} remains {place}", ByteSize::new(bytes).human());
    let mut lines: Vec<String> = places.into_iter().filter(|(bytes, _)| *bytes > 0).map(line).collect();
    if old.snapshots > 0 {
        lines.push(format!("{} not rewritten", count(old.snapshots, "snapshot is", "snapshots are")));
    }
    lines
}
