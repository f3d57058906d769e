//! `ashlar fs quota`: shows and sets the quotas of directories.

use std::str::FromStr;

use client::{Attributes, Client, Quota};
use serde::Serialize;
use types::{ByteSize, Path};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, SizeFormat, Table, print_lines, thousands};
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

#[derive(Debug, clap::Args)]
pub(crate) struct QuotaArgs {
    /// Directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Limit the space used, including replicas: a size such as 10TiB, or none
    #[arg(long, value_name = "SIZE", value_parser = parse_limit::<ByteSize>)]
    space: Option<QuotaLimitArg<ByteSize>>,
    /// Limit the number of files and directories, or none
    #[arg(long, value_name = "N", value_parser = parse_limit::<u64>)]
    inodes: Option<QuotaLimitArg<u64>>,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

/// The value of a quota flag: a limit, or `none` to remove it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuotaLimitArg<T> {
    None,
    Limit(T),
}

fn parse_limit<T: FromStr<Err: std::fmt::Display>>(text: &str) -> Result<QuotaLimitArg<T>, String> {
    match text {
        "none" => Ok(QuotaLimitArg::None),
        _ => text.parse().map(QuotaLimitArg::Limit).map_err(|error| format!("{error}; or write none")),
    }
}

/// The usage and quota of one directory. Its JSON keys are a stable interface.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct QuotaRow {
    path: String,
    /// The space used, including replicas.
    raw_bytes: u64,
    raw_bytes_quota: Option<u64>,
    inodes: u64,
    inodes_quota: Option<u64>,
}

impl QuotaRow {
    fn new(path: &Path, attributes: &Attributes) -> Self {
        let usage = attributes.usage.unwrap_or_default();
        let quota = attributes.quota.unwrap_or_default();
        Self {
            path: path.to_string(),
            raw_bytes: usage.raw_bytes,
            raw_bytes_quota: quota.raw_bytes,
            inodes: usage.files + usage.directories,
            inodes_quota: quota.inodes,
        }
    }
}

pub(crate) async fn run(client: &Client, args: QuotaArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut rows = Vec::new();
    for directory in remote::expand_all(client, &args.paths, &mut failures).await? {
        match apply_flags(client, &args, directory).await {
            Ok(row) => rows.push(row),
            Err(failure) => failures.add(failure)?,
        }
    }
    if args.space.is_some() || args.inodes.is_some() {
        return failures.result();
    }
    print_lines(&rows, args.json, |with_header| table(&rows, SizeFormat::exact(args.bytes), with_header))?;
    failures.result()
}

/// Applies the limits given by flags, keeps the others, and returns the directory's row.
async fn apply_flags(
    client: &Client,
    args: &QuotaArgs,
    ResolvedPath { path, attributes, .. }: ResolvedPath,
) -> Result<QuotaRow, CliError> {
    if !attributes.is_directory() {
        return Err(CliError::Failed(format!("{path}: not a directory; quotas apply to directories")));
    }
    if args.space.is_none() && args.inodes.is_none() {
        return Ok(QuotaRow::new(&path, &attributes));
    }
    let edit = |mut quota: Quota| {
        match args.space {
            Some(QuotaLimitArg::Limit(size)) => quota.raw_bytes = Some(size.get()),
            Some(QuotaLimitArg::None) => quota.raw_bytes = None,
            None => {}
        }
        match args.inodes {
            Some(QuotaLimitArg::Limit(inodes)) => quota.inodes = Some(inodes),
            Some(QuotaLimitArg::None) => quota.inodes = None,
            None => {}
        }
        Some(quota)
    };
    let changed = client.update_quota(attributes, edit).await.map_err(|error| error.about(&path))?;
    Ok(QuotaRow::new(&path, &changed))
}

/// Builds the table. The header is optional, because scripts expect only data rows.
fn table(rows: &[QuotaRow], sizes: SizeFormat, with_header: bool) -> Table {
    let mut table = Table::new(&[Align::Right, Align::Right, Align::Right, Align::Right, Align::Left]);
    if with_header && !rows.is_empty() {
        table.row(["WITH REPLICAS", "QUOTA", "FILES+DIRECTORIES", "QUOTA", "PATH"]);
    }
    let format_limit =
        |quota: Option<u64>, formatter: &dyn Fn(u64) -> String| quota.map_or("none".to_owned(), formatter);
    for row in rows {
        table.row([
            sizes.show(row.raw_bytes),
            format_limit(row.raw_bytes_quota, &|bytes| sizes.show(bytes)),
            thousands(row.inodes),
            format_limit(row.inodes_quota, &thousands),
            row.path.clone(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_sizes_numbers_or_none() {
        assert_eq!(parse_limit::<ByteSize>("1MiB"), Ok(QuotaLimitArg::Limit(ByteSize::mib(1))));
        assert_eq!(parse_limit::<u64>("12"), Ok(QuotaLimitArg::Limit(12)));
        assert_eq!(parse_limit::<u64>("none"), Ok(QuotaLimitArg::None));
        assert!(parse_limit::<u64>("many").is_err());
    }

    #[test]
    fn usage_column_precedes_its_limit() {
        let row = QuotaRow {
            path: "/a".to_owned(),
            raw_bytes: 3072,
            raw_bytes_quota: Some(4096),
            inodes: 1000,
            inodes_quota: None,
        };
        assert_eq!(table(&[row], SizeFormat::Human, false).lines(), ["3.00KiB  4.00KiB  1,000  none  /a"]);
    }
}
