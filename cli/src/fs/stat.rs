//! `ashlar fs stat`: shows the attributes of files and directories.

use client::{ClassProgress, Client, Code, DirectoryPolicy, InodeStatus, Kind};
use serde::Serialize;
use types::ByteSize;

use super::object::{InodeJson, mode_text};
use crate::base::accounts::{group, load_names, user};
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{
    Align, CommandOutput, JsonArray, SizeFormat, Table, count, escape_name, kind_text, local_exact, thousands,
};
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

#[derive(Debug, clap::Args)]
pub(crate) struct StatArgs {
    /// Files or directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

/// The storage class and the encryption key of a file or directory. Its JSON keys are a stable interface.
#[derive(Debug, Default, Serialize)]
struct StorageDetails {
    /// The class that a file names, or that a directory itself sets for new files.
    class: Option<String>,
    /// The cluster's default, for a file that names no class.
    #[serde(skip_serializing_if = "Option::is_none")]
    default_class: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    class_progress: Option<ClassProgress>,
    /// The key of a file, or the key that a directory itself sets for new files.
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_key: Option<String>,
    /// The versions that the content of a file needs, as `NAME@vN`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key_versions: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_key_required: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_customer_key: bool,
}

impl StorageDetails {
    async fn fetch(client: &Client, found: &ResolvedPath, default: &mut Option<String>) -> Result<Self, client::Error> {
        let kind = found.attributes.kind;
        if kind != Kind::File && found.attributes.policy.is_none() {
            return Ok(Self::default());
        }
        let InodeStatus { storage_class: class, encryption_key, is_key_required, has_customer_key, .. } =
            client.status(found.place()).await?;
        if kind != Kind::File {
            return Ok(Self { class, encryption_key, is_key_required, ..Self::default() });
        }
        let class_progress = match client.class_progress(found.place()).await {
            Err(error) if error.code() == Code::NotSupported => return Ok(Self::default()),
            Err(error) if error.is_read_only() => None,
            progress => Some(progress?),
        };
        let key_versions = match encryption_key {
            Some(_) => client.encryption_key_versions(found.place()).await,
            None => Ok(Vec::new()),
        };
        let key_versions = match key_versions {
            Err(error) if error.code() == Code::NotSupported || error.is_read_only() => Vec::new(),
            versions => versions?.iter().map(ToString::to_string).collect(),
        };
        if class.is_none() && default.is_none() {
            *default = Some(client.admin().storage_classes().await?.default);
        }
        Ok(Self {
            default_class: default.clone().filter(|_| class.is_none()),
            class,
            class_progress,
            encryption_key,
            key_versions,
            is_key_required,
            has_customer_key,
        })
    }
}

#[derive(Debug, Serialize)]
struct StatView {
    #[serde(flatten)]
    object: InodeJson,
    #[serde(flatten)]
    details: StorageDetails,
}

pub(crate) async fn run(client: &Client, args: StatArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut out = CommandOutput::stdout();
    let mut json = JsonArray::default();
    let found = remote::expand_no_follow(client, &args.paths, &mut failures).await?;
    if !args.json {
        let uids = found.iter().map(|found| found.attributes.uid).collect();
        load_names(client, uids, found.iter().map(|found| found.attributes.gid).collect()).await?;
    }
    let mut default_class = None;
    for (index, found) in found.iter().enumerate() {
        let details = match StorageDetails::fetch(client, found, &mut default_class).await {
            Ok(details) => details,
            Err(error) => {
                failures.add(error.into())?;
                continue;
            }
        };
        if args.json {
            json.push(
                &mut out,
                &StatView { object: InodeJson::new(&found.path.to_bytes(), &found.attributes), details },
            )?;
            continue;
        }
        if index > 0 {
            out.line("")?;
        }
        out.line(escape_name(&found.path.to_bytes(), out.is_terminal()))?;
        table(found, &details, SizeFormat::exact(args.bytes)).print(&mut out)?;
    }
    if args.json {
        json.end(&mut out)?;
    }
    out.flush()?;
    failures.result()
}

fn coded_share(progress: ClassProgress, sizes: SizeFormat) -> String {
    let percent = u128::from(progress.coded_bytes) * 100 / u128::from(progress.bytes.max(1));
    let share = format!("{percent}% ({} of {})", sizes.show(progress.coded_bytes), sizes.show(progress.bytes));
    match progress.waiting_bytes {
        0 => share,
        waiting => format!("{share}; {} waiting to be moved or converted", sizes.show(waiting)),
    }
}

fn table(ResolvedPath { attributes, .. }: &ResolvedPath, details: &StorageDetails, sizes: SizeFormat) -> Table {
    let mut table = Table::new(&[Align::Left, Align::Left]).indented(2);
    let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
    let size = |bytes: u64| match sizes {
        // Small numbers of bytes are exact already.
        SizeFormat::Human if bytes >= 1024 => format!("{} ({} bytes)", ByteSize::new(bytes).human(), thousands(bytes)),
        _ => sizes.show(bytes),
    };
    row("kind", kind_text(attributes.kind).to_owned());
    if let Some(target) = &attributes.target {
        let target = escape_name(target, true);
        row("leads to", String::from_utf8_lossy(&target).into_owned());
    }
    if let Some(device) = attributes.device {
        row("device", device.to_string());
    }
    match &attributes.usage {
        Some(usage) => {
            row("entries", thousands(usage.entries));
            row(
                "below",
                format!(
                    "{}, {}",
                    count(usage.files, "file", "files"),
                    count(usage.directories, "directory", "directories")
                ),
            );
            row("bytes", format!("{}, {} with replicas", size(usage.bytes), sizes.show(usage.raw_bytes)));
        }
        None if attributes.kind != Kind::File => {}
        None => {
            let writing = if attributes.writing { ", being written" } else { "" };
            row("length", format!("{}{writing}", size(attributes.length.get())));
            row("replication", attributes.replication.to_string());
            row("block size", attributes.block_size.to_string());
            let default = details.default_class.as_ref().map(|name| format!("{name} (the cluster's default)"));
            if let Some(class) = details.class.clone().or(default) {
                row("class", class);
            }
            if let Some(key) = &details.encryption_key {
                row("encryption key", key.clone());
            }
            if !details.key_versions.is_empty() {
                row("key versions", details.key_versions.join(", "));
            }
            if details.has_customer_key {
                row("customer key", "required; only S3 requests can supply it".to_owned());
            }
            if let Some(progress) = details.class_progress.filter(|progress| progress.bytes > 0) {
                row("coded", coded_share(progress, sizes));
            }
        }
    }
    if let Some(spread) = attributes.spread {
        row("copies spread", spread.to_string());
    }
    if let Some(DirectoryPolicy { replication, spread }) = attributes.policy {
        let copies = replication.map(|count| format!("replication {count}"));
        let settings = copies.into_iter().chain(spread.map(|spread| format!("spread {spread}")));
        let settings = settings.chain(details.class.as_ref().map(|class| format!("class {class}")));
        let mode = if details.is_key_required { " (required)" } else { "" };
        let settings = settings.chain(details.encryption_key.as_ref().map(|key| format!("encryption key {key}{mode}")));
        row("for new files below", settings.collect::<Vec<_>>().join(", "));
    }
    if let Some(ttl) = attributes.ttl {
        row("time to live", format!("{} after the last modification", humantime::format_duration(ttl)));
    }
    row("mode", format!("{:04o} {}", attributes.mode, mode_text(attributes.kind, attributes.mode)));
    row("owner", format!("{} ({})", user(attributes.uid), attributes.uid));
    row("group", format!("{} ({})", group(attributes.gid), attributes.gid));
    row("links", attributes.links.to_string());
    row("modified", local_exact(attributes.mtime));
    row("changed", local_exact(attributes.ctime));
    row("accessed", local_exact(attributes.atime));
    row("inode", attributes.inode.get().to_string());
    table
}
