//! The report of `hdfs fsck`. Hadoop's client prints it, and takes its exit status from the end of the last line.

use std::fmt::Write as _;

use client::{BlockCondition, DetailedFinding, Found, Fsck, Looked};
use futures::stream;
use http::{Response, StatusCode};

use super::query::WebHdfsQuery;
use super::{Body, PLAIN, respond, respond_with_stream};
use crate::operations::{Call, block_condition, paths};
use crate::protocol::exception::{Exception, ExceptionClass, Result};

/// The options that change files, or name a block of HDFS.
const REFUSED_OPTIONS: [&str; 4] = ["move", "delete", "replicate", "blockid"];

pub(super) async fn run(call: &Call, query: &WebHdfsQuery) -> Response<Body> {
    let lists_all = ["files", "blocks"].into_iter().any(|option| query.get(option).is_some());
    let report = FsckReport {
        path: printable(&query.path),
        lists_only_missing: query.get("listcorruptfileblocks").is_some(),
        has_locations: ["locations", "racks", "replicadetails"].into_iter().any(|option| query.get(option).is_some()),
        ..FsckReport::default()
    };
    let started = match REFUSED_OPTIONS.into_iter().find(|option| query.get(option).is_some()) {
        Some(option) => {
            Err(ExceptionClass::Unsupported.with(format!("-{option} is not supported; see `ashlar admin fsck`")))
        }
        None => call.fsck(&query.path, lists_all).await,
    };
    match started {
        Ok(fsck) => respond_with_stream(PLAIN, stream::try_unfold((report, Some(fsck)), next_part)),
        Err(error) => respond(StatusCode::OK, PLAIN, report.failure(&error)),
    }
}

type Progress = (FsckReport, Option<Fsck>);

async fn next_part((mut report, fsck): Progress) -> Result<Option<(bytes::Bytes, Progress)>> {
    let Some(mut fsck) = fsck else { return Ok(None) };
    let (text, fsck) = match fsck.next_detailed().await {
        Ok(Some((findings, checked))) => (report.add(&findings, checked), Some(fsck)),
        Ok(None) => (report.summary(), None),
        // A list that ends without its last line would be requested again, so the connection is aborted.
        Err(error) if report.lists_only_missing => return Err(error.into()),
        Err(error) => (report.failure(&error.into()), None),
    };
    Ok(Some((text.into(), (report, fsck))))
}

#[derive(Debug, Default)]
struct FsckReport {
    path: String,
    lists_only_missing: bool,
    has_locations: bool,
    checked: Looked,
    missing: u64,
    under_replicated: u64,
    broken: u64,
}

impl FsckReport {
    /// Counts findings, and returns their lines. Without any it returns an empty line, so that the connection stays open.
    fn add(&mut self, findings: &[DetailedFinding], checked: Looked) -> String {
        self.checked = checked;
        let mut text = String::new();
        for found in findings {
            let condition = block_condition(found);
            let label = match condition {
                Some(BlockCondition::Missing) => count(&mut self.missing, "MISSING"),
                Some(BlockCondition::UnderReplicated | BlockCondition::Degraded) => {
                    count(&mut self.under_replicated, "Under replicated")
                }
                Some(BlockCondition::Writing) => "OPENFORWRITE",
                Some(_) => "OK",
                None => count(&mut self.broken, "CORRUPT"),
            };
            let path = printable(&paths::escape(&found.finding.path));
            let line = match &found.finding.what {
                Found::Block(block) if self.lists_only_missing && condition == Some(BlockCondition::Missing) => {
                    format!("{}\t{path}", block.block)
                }
                _ if self.lists_only_missing => continue,
                Found::Broken(description) => format!("{path}: {label} {}", printable(description)),
                Found::Block(block) => {
                    let hosts: Vec<_> = block.replicas.iter().map(|replica| replica.host.as_str()).collect();
                    let locations = if self.has_locations { format!(" {hosts:?}") } else { String::new() };
                    let length = block.length.get();
                    format!(
                        "{path}: {label} {} len={length} Live_repl={} of {}{locations}",
                        block.block, block.live, block.wanted
                    )
                }
            };
            writeln!(text, "{line}").expect("writing to a string cannot fail");
        }
        if text.is_empty() { "\n".to_owned() } else { text }
    }

    fn summary(&self) -> String {
        let Self { path, missing, under_replicated, checked: Looked { files, directories, blocks, bytes }, .. } = self;
        if self.lists_only_missing {
            return format!(
                "The filesystem under path '{path}' has no {}CORRUPT files\n",
                if *missing > 0 { "more " } else { "" }
            );
        }
        let status = if missing + self.broken > 0 { "CORRUPT" } else { "HEALTHY" };
        format!(
            "Status: {status}\n Total size:\t{bytes} B\n Total dirs:\t{directories}\n Total files:\t{files}\n \
             Total blocks (validated):\t{blocks}\n Under-replicated blocks:\t{under_replicated}\n Missing blocks:\t{missing}\n\n\
             The filesystem under path '{path}' is {status}\n"
        )
    }

    fn failure(&self, error: &Exception) -> String {
        let path = &self.path;
        let reason = printable(&error.message);
        match error.class {
            ExceptionClass::FileNotFound => format!("Path '{path}' does not exist\n"),
            // The client repeats its request for a list until it gets one of the lines that end it.
            _ if self.lists_only_missing => format!("{reason}\nFsck on path '{path}' FAILED\nCookie:\n"),
            _ => format!("{reason}\nFsck on path '{path}' FAILED\n"),
        }
    }
}

fn count(counter: &mut u64, label: &'static str) -> &'static str {
    *counter += 1;
    label
}

/// Escapes control characters, so that a name cannot add a line or command a terminal.
fn printable(text: &str) -> String {
    text.chars()
        .map(
            |character| {
                if character.is_control() { character.escape_default().to_string() } else { character.to_string() }
            },
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_line_has_the_status() {
        let last_line = |text: String| text.lines().last().expect("a line").to_owned();
        let report =
            |missing, broken| FsckReport { path: printable("/a\nb"), missing, broken, ..FsckReport::default() };
        assert_eq!(last_line(report(0, 0).summary()), r"The filesystem under path '/a\nb' is HEALTHY");
        assert!([report(1, 0), report(0, 1)].iter().all(|report| last_line(report.summary()).ends_with("is CORRUPT")));
        assert!(last_line(report(0, 0).failure(&ExceptionClass::Io.with("x is HEALTHY"))).ends_with("FAILED"));
    }
}
