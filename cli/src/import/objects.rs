//! `ashlar import s3`: checks, copies and finishes the buckets of a source.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use client::{Config, User};
use nonpoison::Mutex;
use s3_import::{
    Finding, ImportError, ImportMode, ImportObserver, ImportOptions, ImportTotals, Importer, S3Source, SourceSettings,
};
use types::ByteSize;

use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count};
use crate::base::progress::ProgressDisplay;
use crate::base::{bandwidth, text_file};
use crate::cluster::session;

#[derive(Debug, clap::Args)]
pub(super) struct ObjectImportArgs {
    /// Address of the source, such as http://minio:9000
    #[arg(value_name = "URL", required_unless_present = "accounts")]
    source: Option<String>,
    /// Change nothing, and list what would be omitted
    #[arg(long, conflicts_with = "finish")]
    check: bool,
    /// Copy once more, compare every version, and apply locks, quotas and rules. Pause the writers of the source first
    #[arg(long)]
    finish: bool,
    /// Let --finish compare only metadata, which shortens the pause
    #[arg(long, requires = "finish")]
    skip_content: bool,
    /// Let --finish append the old and the new id of each version to this file, as JSON lines
    #[arg(long, value_name = "FILE", requires = "finish")]
    version_ids: Option<PathBuf>,
    /// Result of `mc admin cluster bucket export`, from which --finish takes the quotas
    #[arg(long, value_name = "ZIP")]
    pub(super) settings: Option<PathBuf>,
    /// Import only this bucket; can be repeated [default: all]
    #[arg(long = "bucket", value_name = "BUCKET")]
    buckets: Vec<String>,
    /// File with further keys that the source serves but does not list, one BUCKET/KEY on each line
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// User who owns the new buckets; a missing one is added, without keys
    #[arg(long, value_name = "NAME", default_value = "imported")]
    owner: String,
    /// Directory in which buckets are created
    #[arg(long, value_name = "PATH", default_value = s3_gateway::DEFAULT_ROOT)]
    root: String,
    /// Maximum rate of reading from the source, such as 50MiB/s
    #[arg(long, value_name = "SIZE", value_parser = bandwidth::parse)]
    bandwidth: Option<ByteSize>,
    /// Number of keys that are copied at a time
    #[arg(long, value_name = "COUNT", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024))]
    parallel: u16,
    /// Region of the source
    #[arg(long, env = "AWS_REGION", hide_env_values = true, default_value = "us-east-1")]
    region: String,
    /// File with the authority of the source's certificate [default: those of this machine]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

pub(super) async fn run(
    config: Config,
    args: ObjectImportArgs,
    quotas: Option<BTreeMap<String, u64>>,
) -> Result<(), CliError> {
    let source = connect(&args)?;
    let (mode, verb) = match args {
        ObjectImportArgs { check: true, .. } => (ImportMode::Check, "checked"),
        ObjectImportArgs { finish: true, skip_content, .. } => {
            (ImportMode::Finish { compares_content: !skip_content }, "copied or compared")
        }
        _ => (ImportMode::Round, "copied"),
    };
    let options = ImportOptions {
        mode,
        buckets: args.buckets.into_iter().collect(),
        hidden_keys: args.keys.as_deref().map(read_keys).transpose()?.unwrap_or_default(),
        quotas,
        owner: args.owner,
        root: types::Path::parse(args.root.as_bytes())
            .map_err(|error| CliError::Usage(format!("{}: {error}", args.root)))?,
        bandwidth: args.bandwidth,
        parallel: args.parallel.into(),
    };
    // A repeated --finish skips the buckets that are finished, so their lines must stay.
    let open = |path: &Path| {
        File::options().append(true).create(true).open(path).map_err(|error| CliError::local(path, &error))
    };
    let version_ids = Mutex::new(args.version_ids.as_deref().map(open).transpose()?.map(Ok));
    let observer = Arc::new(TerminalObserver { progress: ProgressDisplay::new(verb, None), version_ids });
    // Only uid 0 can act as the owner of each bucket.
    let config = Config { user: User { uid: 0, gid: 0, groups: Vec::new() }, ..config };
    session::run(config, async |client| {
        let result = Box::pin(Importer::run(source, client.clone(), options, observer.clone())).await;
        observer.progress.end(false);
        if let Some((path, file)) = args.version_ids.as_deref().zip(observer.version_ids.lock().take()) {
            file.and_then(|file| file.sync_all()).map_err(|error| CliError::local(path, &error))?;
        }
        summarize(mode, result.map_err(failure)?)
    })
    .await
}

fn failure(error: ImportError) -> CliError {
    match error {
        ImportError::Cluster(error) => error.into(),
        ImportError::Source(message) => CliError::Failed(message),
        ImportError::Input(message) => CliError::Usage(message),
    }
}

fn connect(args: &ObjectImportArgs) -> Result<S3Source, CliError> {
    let variable = |name| {
        let value = std::env::var(name).ok().filter(|value| !value.is_empty());
        value.ok_or_else(|| CliError::Usage(format!("set {name} to a key that may read all of the source")))
    };
    let settings = SourceSettings {
        endpoint: args.source.clone().unwrap_or_default(),
        region: args.region.clone(),
        access_key: variable("AWS_ACCESS_KEY_ID")?,
        secret: variable("AWS_SECRET_ACCESS_KEY")?,
        ca_pem: args.ca_file.as_deref().map(tls_trust::read_authorities).transpose().map_err(CliError::Usage)?,
    };
    S3Source::new(settings).map_err(failure)
}

fn read_keys(path: &Path) -> Result<BTreeMap<String, BTreeSet<String>>, CliError> {
    let mut keys: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (number, line) in
        (1..).zip(text_file::read(path).map_err(CliError::Usage)?.lines()).filter(|(_, line)| !line.is_empty())
    {
        let name = line.split_once('/').filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty());
        let (bucket, key) =
            name.ok_or_else(|| CliError::Usage(format!("{}:{number}: write BUCKET/KEY", path.display())))?;
        keys.entry(bucket.to_owned()).or_default().insert(key.to_owned());
    }
    Ok(keys)
}

fn summarize(mode: ImportMode, totals: ImportTotals) -> Result<(), CliError> {
    let ImportTotals { versions, bytes, copied, removed, omitted, failed } = totals;
    let listed =
        format!("the source has {} with {}", count(versions, "version", "versions"), ByteSize::new(bytes).human());
    let summary = match mode {
        ImportMode::Check => format!("{listed}: {omitted} would be omitted, {failed} failed"),
        _ => format!("{listed}: {copied} copied, {removed} removed, {omitted} omitted, {failed} failed"),
    };
    let mut out = CommandOutput::stdout();
    // A closed pipe must not hide the exit code.
    drop(out.line(summary).and_then(|()| out.flush()));
    if omitted + failed == 0 { Ok(()) } else { Err(CliError::Reported) }
}

struct TerminalObserver {
    progress: ProgressDisplay,
    /// The file of `--version-ids`, or its first error.
    version_ids: Mutex<Option<std::io::Result<File>>>,
}

impl ImportObserver for TerminalObserver {
    fn bytes_read(&self, bytes: usize) {
        self.progress.bytes(bytes);
    }

    fn version_done(&self) {
        self.progress.file_done();
    }

    fn finding(&self, finding: &Finding) {
        let mut out = CommandOutput::stdout();
        // A key may contain a line break, which must not look like another finding.
        let line = types::Printable::new(&finding.to_string()).to_string();
        self.progress.suspend(|| drop(out.line(line).and_then(|()| out.flush())));
    }

    fn version_ids(&self, bucket: &str, key: &str, original: &str, copy: &str) {
        let mut state = self.version_ids.lock();
        let Some(Ok(file)) = state.as_mut() else { return };
        let line = serde_json::json!({"bucket": bucket, "key": key, "source_version": original, "version": copy});
        // Each line is written whole and at once, because its bucket may be marked as finished before the process ends.
        if let Err(error) = file.write_all(format!("{line}\n").as_bytes()) {
            *state = Some(Err(error));
        }
    }
}
