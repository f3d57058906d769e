//! `ashlar object get`

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use client::Client;
use client::objects::ObjectReader;
use types::VersionId;

use super::name::ObjectName;
use super::versions;
use crate::base::exit::Failure;
use crate::base::new_file::NewFile;
use crate::base::output::Output;
use crate::copy::download::holes;

#[derive(Debug, clap::Args)]
pub(super) struct GetArgs {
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
    range: Option<Range>,
    /// Version to download; by default the current one
    #[arg(long, value_name = "ID", value_parser = versions::parse_id)]
    version_id: Option<VersionId>,
}

/// Shorter holes are read as zeros, rather than begin to read anew behind each.
const LONG_HOLE: u64 = 1 << 20;

/// Some bytes of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Range {
    From { first: u64, last: Option<u64> },
    Last(u64),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("is not a range; write FIRST-LAST, FIRST- or -MANY, in bytes")]
struct NoRange;

impl FromStr for Range {
    type Err = NoRange;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = |digits: &str| digits.parse::<u64>().map_err(|_| NoRange);
        let (first, last) = text.split_once('-').ok_or(NoRange)?;
        if first.is_empty() {
            return number(last).map(Self::Last);
        }
        let first = number(first)?;
        let last = if last.is_empty() { None } else { Some(number(last)?) };
        if last.is_some_and(|last| last < first) { Err(NoRange) } else { Ok(Self::From { first, last }) }
    }
}

impl Range {
    /// Where it begins and ends in an object of this length; none if no byte of it is there.
    fn within(self, length: u64) -> Option<(u64, u64)> {
        let (start, end) = match self {
            Self::From { first, last } => (first, last.map_or(length, |last| last.saturating_add(1).min(length))),
            Self::Last(many) => (length.saturating_sub(many), length),
        };
        (start < end).then_some((start, end))
    }
}

pub(super) async fn run(client: &Client, args: GetArgs) -> Result<(), Failure> {
    let GetArgs { from, to, force, range, version_id } = args;
    let last = from.key.rsplit('/').find(|name| !name.is_empty()).unwrap_or_default();
    let to = to.unwrap_or_else(|| PathBuf::from(last));
    let mut reader = match version_id {
        Some(id) => versions::content(
            &from,
            client.objects().open_version(&from.bucket, from.key.as_bytes(), Some(id), false).await?,
        )?,
        None => client.objects().open(&from.bucket, from.key.as_bytes()).await?,
    };
    let length = reader.found().attributes.length.get();
    let (start, end) = match range {
        Some(range) => range.within(length).ok_or_else(|| {
            Failure::Failed(format!("{}/{}: has {length} bytes, and none in this range", from.bucket, from.key))
        })?,
        None => (0, length),
    };
    if to.as_os_str() == "-" {
        let mut out = Output::stdout();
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

/// The file appears whole or not at all, with the holes of the object.
async fn download(
    reader: &mut ObjectReader,
    (start, end): (u64, u64),
    holes: &[(u64, u64)],
    to: &Path,
    force: bool,
) -> Result<(), Failure> {
    let failed = |error: &std::io::Error| Failure::local(to, error);
    if !force && to.exists() {
        return Err(Failure::Failed(format!("{}: already exists (use -f to replace it)", to.display())));
    }
    let file = NewFile::create(to, 0o666).map_err(|error| failed(&error))?;
    for (mut at, until) in without_holes((start, end), holes) {
        reader.seek(at, until);
        while let Some(chunk) = reader.next_chunk().await? {
            file.file().write_all_at(&chunk, at - start).map_err(|error| failed(&error))?;
            at += chunk.len() as u64;
        }
    }
    file.file().set_len(end - start).map_err(|error| failed(&error))?;
    file.publish(force).map_err(|error| failed(&error))
}

/// The parts of a range that lie outside of long holes.
fn without_holes((start, end): (u64, u64), holes: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut parts = Vec::new();
    let mut at = start;
    for (from, until) in holes.iter().copied().filter(|(from, until)| until - from >= LONG_HOLE) {
        parts.push((at, from.min(end)));
        at = at.max(until);
    }
    parts.push((at, end));
    parts.retain(|(from, until)| from < until);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_holes_are_left_out() {
        const M: u64 = 1 << 20;
        let holes = [(M, 2 * M), (3 * M, 3 * M + 5), (5 * M, 9 * M)];
        assert_eq!(without_holes((0, 10 * M), &holes), [(0, M), (2 * M, 5 * M), (9 * M, 10 * M)]);
        assert_eq!(without_holes((M + 5, 8 * M), &holes), [(2 * M, 5 * M)]);
        assert_eq!(without_holes((6 * M, 7 * M), &holes), []);
        assert_eq!(without_holes((7, 20), &[]), [(7, 20)]);
        assert_eq!(without_holes((0, 0), &[]), []);
    }

    #[test]
    fn ranges_are_of_bytes_that_are_there() {
        for (text, within) in [
            ("0-0", Some((0, 1))),
            ("2-", Some((2, 10))),
            ("-3", Some((7, 10))),
            ("-30", Some((0, 10))),
            ("5-99", Some((5, 10))),
            ("10-", None),
            ("-0", None),
            ("0-18446744073709551615", Some((0, 10))),
        ] {
            assert_eq!(text.parse::<Range>().map(|range| range.within(10)), Ok(within), "{text}");
        }
        for wrong in ["", "-", "5", "5-3", "a-b", "1-2-3"] {
            assert!(wrong.parse::<Range>().is_err(), "{wrong}");
        }
    }
}
