//! `ashlar admin usage`: reports what each bucket, directory with a quota or user stores and requests.

use client::{Config, DirectoryUsage, RequestedAmounts, StoredAmounts, UserUsage};
use serde::Serialize;
use types::Printable;

use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, thousands};
use crate::base::{accounts, csv};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Requests and written bytes are counted since the start of each namenode. For a period, use the metrics."
)]
pub(crate) struct UsageArgs {
    /// List users, with the buckets and directories that they own
    #[arg(long)]
    users: bool,
    /// Print CSV, with exact numbers
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// A line of the report. Its keys are a stable interface, in JSON and in CSV.
trait UsageLine: Serialize {
    const CSV_HEADER: &[&str];
    const COLUMNS: &[(&str, Align)];

    fn csv_cells(&self) -> Vec<String>;
    fn table_cells(&self) -> Vec<String>;
}

#[derive(Debug, Serialize)]
struct DirectoryLine {
    bucket: Option<String>,
    path: String,
    uid: u32,
    user: Option<String>,
    #[serde(flatten)]
    stored: StoredAmounts,
    quota_raw_bytes: Option<u64>,
    quota_inodes: Option<u64>,
    quota_percent: Option<u64>,
    /// Only buckets have these.
    requests: Option<u64>,
    written_bytes: Option<u64>,
}

#[derive(Debug, Serialize)]
struct UserLine {
    uid: u32,
    user: Option<String>,
    #[serde(flatten)]
    stored: StoredAmounts,
    #[serde(flatten)]
    requested: RequestedAmounts,
}

impl From<DirectoryUsage> for DirectoryLine {
    fn from(directory: DirectoryUsage) -> Self {
        let requested = directory.bucket.is_some().then_some(directory.requested);
        Self {
            quota_percent: directory.quota_percent(),
            bucket: directory.bucket,
            path: Printable::new(&directory.path).to_string(),
            uid: directory.uid,
            user: directory.owner.or_else(|| accounts::user_name(directory.uid)),
            stored: directory.stored,
            quota_raw_bytes: directory.quota.raw_bytes,
            quota_inodes: directory.quota.inodes,
            requests: requested.map(|requested| requested.requests),
            written_bytes: requested.map(|requested| requested.written_bytes),
        }
    }
}

impl From<UserUsage> for UserLine {
    fn from(UserUsage { uid, name, stored, requested, .. }: UserUsage) -> Self {
        Self { uid, user: name.or_else(|| accounts::user_name(uid)), stored, requested }
    }
}

fn text(text: Option<&str>) -> String {
    Printable::new(text.unwrap_or_default()).to_string()
}

fn numbers(stored: StoredAmounts, others: &[Option<u64>]) -> impl Iterator<Item = String> {
    let stored = [stored.files, stored.directories, stored.bytes, stored.raw_bytes].map(Some);
    stored
        .into_iter()
        .chain(others.iter().copied())
        .map(|number| number.map_or_else(String::new, |number| number.to_string()))
}

fn size(bytes: u64) -> String {
    SizeFormat::Human.show(bytes)
}

fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".to_owned())
}

impl UsageLine for DirectoryLine {
    const CSV_HEADER: &[&str] = &[
        "bucket",
        "path",
        "uid",
        "user",
        "files",
        "directories",
        "bytes",
        "raw_bytes",
        "quota_raw_bytes",
        "quota_inodes",
        "quota_percent",
        "requests",
        "written_bytes",
    ];
    const COLUMNS: &[(&str, Align)] = &[
        ("BUCKET", Align::Left),
        ("OWNER", Align::Left),
        ("FILES", Align::Right),
        ("SIZE", Align::Right),
        ("RAW", Align::Right),
        ("QUOTA", Align::Right),
        ("FULL", Align::Right),
        ("REQUESTS", Align::Right),
        ("PATH", Align::Left),
    ];

    fn csv_cells(&self) -> Vec<String> {
        let names = [text(self.bucket.as_deref()), self.path.clone(), self.uid.to_string(), text(self.user.as_deref())];
        let others = [self.quota_raw_bytes, self.quota_inodes, self.quota_percent, self.requests, self.written_bytes];
        names.into_iter().chain(numbers(self.stored, &others)).collect()
    }

    fn table_cells(&self) -> Vec<String> {
        let inodes = || self.quota_inodes.map(|inodes| format!("{} inodes", thousands(inodes)));
        vec![
            or_dash(self.bucket.clone()),
            self.user.clone().unwrap_or_else(|| self.uid.to_string()),
            thousands(self.stored.files),
            size(self.stored.bytes),
            size(self.stored.raw_bytes),
            or_dash(self.quota_raw_bytes.map(size).or_else(inodes)),
            or_dash(self.quota_percent.map(|percent| format!("{percent}%"))),
            or_dash(self.requests.map(thousands)),
            self.path.clone(),
        ]
    }
}

impl UsageLine for UserLine {
    const CSV_HEADER: &[&str] =
        &["uid", "user", "files", "directories", "bytes", "raw_bytes", "requests", "written_bytes"];
    const COLUMNS: &[(&str, Align)] = &[
        ("USER", Align::Left),
        ("UID", Align::Right),
        ("FILES", Align::Right),
        ("SIZE", Align::Right),
        ("RAW", Align::Right),
        ("REQUESTS", Align::Right),
        ("WRITTEN", Align::Right),
    ];

    fn csv_cells(&self) -> Vec<String> {
        let others = [self.requested.requests, self.requested.written_bytes].map(Some);
        [self.uid.to_string(), text(self.user.as_deref())].into_iter().chain(numbers(self.stored, &others)).collect()
    }

    fn table_cells(&self) -> Vec<String> {
        vec![
            or_dash(self.user.clone()),
            self.uid.to_string(),
            thousands(self.stored.files),
            size(self.stored.bytes),
            size(self.stored.raw_bytes),
            thousands(self.requested.requests),
            size(self.requested.written_bytes),
        ]
    }
}

pub(crate) async fn run(config: Config, args: UsageArgs) -> Result<(), CliError> {
    let report = super::admin(&config).usage().await?;
    match args.users {
        true => print(&args, &Vec::from_iter(report.users.into_iter().map(UserLine::from))),
        false => print(&args, &Vec::from_iter(report.directories.into_iter().map(DirectoryLine::from))),
    }
}

fn print<L: UsageLine>(args: &UsageArgs, lines: &[L]) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&lines)?;
    } else if args.csv {
        let header = L::CSV_HEADER.iter().map(|name| (*name).to_owned()).collect();
        csv::print(&mut out, [header].into_iter().chain(lines.iter().map(L::csv_cells)))?;
    } else {
        let (header, alignments): (Vec<&str>, Vec<Align>) = L::COLUMNS.iter().copied().unzip();
        let mut table = Table::new(&alignments);
        table.row(header);
        lines.iter().for_each(|line| table.row(line.table_cells()));
        table.print(&mut out)?;
    }
    out.flush()
}
