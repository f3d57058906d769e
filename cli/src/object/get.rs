//! `ashlar object get`: downloads an object or a range of it.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use client::Client;
use client::objects::ObjectReader;
use types::VersionId;

use super::name::ObjectName;
use super::versions;
use crate::base::exit::CliError;
use crate::base::new_file::AtomicFile;
use crate::base::output::CommandOutput;
use crate::copy::download::holes;

#[derive(Debug, clap::Args)]
pub(super) struct ObjectGetArgs {
    /// Object to download
    #[arg(value_name = "BUCKET/KEY")]
    from: ObjectName,
    /// Local file, or - for standard output; by default the last component of the key
    #[arg(value_name = "FILE")]
    to: Option<PathBuf>,
    /// Overwrite an existing file
    #[arg(short, long)]
    force: bool,
    /// Byte range, counted from 0: FIRST-LAST, FIRST-, or -N for the last N bytes
    #[arg(long, value_name = "FIRST-LAST", allow_hyphen_values = true)]
    range: Option<RangeArg>,
    /// Version to download; by default the current one
    #[arg(long, value_name = "ID", value_parser = versions::parse_id)]
    version_id: Option<VersionId>,
}

/// The shortest hole that is skipped. Reading a shorter one as zeros is cheaper than restarting the read.
const MIN_HOLE_BYTES: u64 = 1 << 20;

/// The byte range given by `--range`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RangeArg {
    From { first: u64, last: Option<u64> },
    Last(u64),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("is not a range; write FIRST-LAST, FIRST- or -MANY, in bytes")]
struct ParseRangeError;

impl FromStr for RangeArg {
    type Err = ParseRangeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_offset = |digits: &str| digits.parse::<u64>().map_err(|_| ParseRangeError);
        let (first, last) = text.split_once('-').ok_or(ParseRangeError)?;
        if first.is_empty() {
            return parse_offset(last).map(Self::Last);
        }
        let first = parse_offset(first)?;
        let last = if last.is_empty() { None } else { Some(parse_offset(last)?) };
        if last.is_some_and(|last| last < first) { Err(ParseRangeError) } else { Ok(Self::From { first, last }) }
    }
}

impl RangeArg {
    /// Returns the start and the exclusive end within an object of `length` bytes, or `None` if the range is empty
    /// there.
    fn within(self, length: u64) -> Option<(u64, u64)> {
        let (start, end) = match self {
            Self::From { first, last } => (first, last.map_or(length, |last| last.saturating_add(1).min(length))),
            Self::Last(count) => (length.saturating_sub(count), length),
        };
        (start < end).then_some((start, end))
    }
}

pub(super) async fn run(client: &Client, args: ObjectGetArgs) -> Result<(), CliError> {
    let ObjectGetArgs { from, to, force, range, version_id } = args;
    let file_name = from.key.rsplit('/').find(|name| !name.is_empty()).unwrap_or_default();
    let to = to.unwrap_or_else(|| PathBuf::from(file_name));
    let mut reader = match version_id {
        Some(id) => versions::content(
            &from,
            &mut client.objects().open_version(&from.bucket, from.key.as_bytes(), Some(id), false).await?,
        )?,
        None => client.objects().open(&from.bucket, from.key.as_bytes()).await?,
    };
    let length = reader.found().attributes.length.get();
    let (start, end) = match range {
        Some(range) => range.within(length).ok_or_else(|| {
            CliError::Failed(format!(
                "{}/{}: the range is outside the object, which has {length} bytes",
                from.bucket, from.key
            ))
        })?,
        None => (0, length),
    };
    if to.as_os_str() == "-" {
        let mut out = CommandOutput::stdout();
        reader.seek(start, end);
        while let Some(chunk) = reader.next_chunk().await? {
            out.raw(&chunk)?;
        }
        return out.flush();
    }
    let attributes = &reader.found().attributes;
    let holes = holes(client, attributes.inode, attributes).await?;
    download(&mut reader, (start, end), &holes, &to, force).await
}

/// Downloads a range into a local file that appears atomically, preserving long holes.
async fn download(
    reader: &mut ObjectReader,
    (start, end): (u64, u64),
    holes: &[(u64, u64)],
    to: &Path,
    force: bool,
) -> Result<(), CliError> {
    let local_error = |error: &std::io::Error| CliError::local(to, error);
    if !force && to.exists() {
        return Err(CliError::Failed(format!("{}: already exists (use -f to replace it)", to.display())));
    }
    let file = AtomicFile::create(to, 0o666).map_err(|error| local_error(&error))?;
    for (mut offset, part_end) in without_holes((start, end), holes) {
        reader.seek(offset, part_end);
        while let Some(chunk) = reader.next_chunk().await? {
            file.file().write_all_at(&chunk, offset - start).map_err(|error| local_error(&error))?;
            offset += chunk.len() as u64;
        }
    }
    file.file().set_len(end - start).map_err(|error| local_error(&error))?;
    file.publish(force).map_err(|error| local_error(&error))
}

/// Returns the parts of a range that lie outside long holes.
fn without_holes((start, end): (u64, u64), holes: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut parts = Vec::new();
    let mut offset = start;
    for (range_start, range_end) in
        holes.iter().copied().filter(|(range_start, range_end)| range_end - range_start >= MIN_HOLE_BYTES)
    {
        parts.push((offset, range_start.min(end)));
        offset = offset.max(range_end);
    }
    parts.push((offset, end));
    parts.retain(|(range_start, range_end)| range_start < range_end);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_holes_are_skipped() {
        const M: u64 = 1 << 20;
        let holes = [(M, 2 * M), (3 * M, 3 * M + 5), (5 * M, 9 * M)];
        assert_eq!(without_holes((0, 10 * M), &holes), [(0, M), (2 * M, 5 * M), (9 * M, 10 * M)]);
        assert_eq!(without_holes((M + 5, 8 * M), &holes), [(2 * M, 5 * M)]);
        assert_eq!(without_holes((6 * M, 7 * M), &holes), []);
        assert_eq!(without_holes((7, 20), &[]), [(7, 20)]);
        assert_eq!(without_holes((0, 0), &[]), []);
    }

    #[test]
    fn ranges_are_clamped_to_the_object() {
        for (text, expected) in [
            ("0-0", Some((0, 1))),
            ("2-", Some((2, 10))),
            ("-3", Some((7, 10))),
            ("-30", Some((0, 10))),
            ("5-99", Some((5, 10))),
            ("10-", None),
            ("-0", None),
            ("0-18446744073709551615", Some((0, 10))),
        ] {
            assert_eq!(text.parse::<RangeArg>().map(|range| range.within(10)), Ok(expected), "{text}");
        }
        for input in ["", "-", "5", "5-3", "a-b", "1-2-3"] {
            assert!(input.parse::<RangeArg>().is_err(), "{input}");
        }
    }
}
