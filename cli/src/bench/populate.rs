//! `bench meta --populate N`: creates N small files through the Raft log, for measurements on a large namespace.
//!
//! File `n` is `/populated/d<n / M>/f<n % M>`, with M files per directory. No record is needed to resume: a second run
//! creates only the missing files.

use std::io::IsTerminal as _;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use bytes::Bytes;
use client::{Client, CreateOptions, MkdirOptions};
use futures::{StreamExt as _, TryStreamExt as _};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use types::{ByteSize, Name, Path};

use super::cost::CostMeter;
use super::load::run_concurrently;
use super::report::{BenchSample, Measurement};
use crate::base::output::thousands;

/// The minimum number of files per round. All operations drain between rounds: small rounds lose little on Ctrl-C, and
/// large ones make the pauses negligible.
const FILES_PER_ROUND: u64 = 20_000;
/// The number of directories that are checked or created concurrently.
const CONCURRENT_DIRECTORIES: usize = 64;
/// The interval between progress lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The size and layout of the namespace to create.
#[derive(Debug, Clone, Copy)]
pub(super) struct PopulatePlan {
    pub(super) files: u64,
    pub(super) per_directory: u64,
    pub(super) size: ByteSize,
    pub(super) outstanding: u32,
}

impl PopulatePlan {
    pub(super) async fn measure(self, clients: &[Client], meter: CostMeter) -> anyhow::Result<Measurement> {
        let inline_max = clients[0].defaults().inline_max;
        ensure!(self.size <= inline_max, "--size {}: the cluster stores at most {inline_max} inline", self.size);
        let base = Path::parse(b"/populated")?;
        clients[0].mkdir(&base, MkdirOptions { parents: true, ..MkdirOptions::default() }).await?;
        let summary = SummaryGuard(Arc::new(PopulateProgress::new(self.files)));
        self.create_in_rounds(clients, &base, &summary.0).await?;
        let created = summary.0.created.load(Ordering::Relaxed);
        drop(summary);
        let cost = meter.stop();
        let sample = BenchSample::from_ops(created, cost.seconds, cost.cpu);
        Ok(Measurement::new("meta.populate", "files/s", &[sample.with_extra("files", self.files as f64)]))
    }

    /// Creates the missing files in rounds, so that only one round is held in memory.
    async fn create_in_rounds(
        self,
        clients: &[Client],
        base: &Path,
        progress: &Arc<PopulateProgress>,
    ) -> anyhow::Result<()> {
        let directories = self.files.div_ceil(self.per_directory);
        let directories_per_round = FILES_PER_ROUND.div_ceil(self.per_directory);
        let content = Bytes::from(vec![7; usize::try_from(self.size.get())?]);
        for first in (0..directories).step_by(usize::try_from(directories_per_round)?) {
            let missing_files =
                self.missing_files(&clients[0], base, first..(first + directories_per_round).min(directories)).await?;
            let range =
                (first * self.per_directory)..((first + directories_per_round) * self.per_directory).min(self.files);
            progress.record_existing(range.end - range.start - missing_files.len() as u64);
            let count = missing_files.len() as u64;
            let missing_files: Arc<[u64]> = missing_files.into();
            let op = {
                let base = base.clone();
                let missing_files = Arc::clone(&missing_files);
                let progress = Arc::clone(progress);
                let content = content.clone();
                move |client: Client, index: u64| {
                    let base = base.clone();
                    let missing_files = Arc::clone(&missing_files);
                    let progress = Arc::clone(&progress);
                    let content = content.clone();
                    async move {
                        let number = missing_files[usize::try_from(index)?];
                        let path = directory_path(&base, number / self.per_directory)?
                            .join(file_name(number % self.per_directory)?)?;
                        client.put(&path, content, CreateOptions::default()).await?;
                        progress.record_created();
                        Ok(())
                    }
                }
            };
            run_concurrently(clients, self.outstanding, count, op).await?;
        }
        Ok(())
    }

    /// Creates `directories` if necessary, and returns the numbers of the files that they lack.
    async fn missing_files(self, client: &Client, base: &Path, directories: Range<u64>) -> anyhow::Result<Vec<u64>> {
        let checks = futures::stream::iter(directories).map(|number| self.missing_in(client, base, number));
        let per_directory: Vec<Vec<u64>> = checks.buffered(CONCURRENT_DIRECTORIES).try_collect().await?;
        Ok(per_directory.into_iter().flatten().collect())
    }

    async fn missing_in(self, client: &Client, base: &Path, number: u64) -> anyhow::Result<Vec<u64>> {
        let path = directory_path(base, number)?;
        let options = MkdirOptions { parents: true, ..MkdirOptions::default() };
        client.mkdir(&path, options).await?;
        let entries = client.stat(&path).await?.usage.unwrap_or_default().entries;
        let first_file = number * self.per_directory;
        let expected_files = self.per_directory.min(self.files - first_file);
        if entries == 0 {
            return Ok((first_file..first_file + expected_files).collect());
        }
        let mut exists = vec![false; usize::try_from(expected_files)?];
        let mut listing = client.list(&path).await?;
        while let Some(page) = listing.next_page().await? {
            for entry in page {
                if let Some(exists) = parse_file_number(&entry.name).and_then(|number| exists.get_mut(number)) {
                    *exists = true;
                }
            }
        }
        let missing = exists.iter().zip(first_file..).filter(|(exists, _)| !**exists);
        Ok(missing.map(|(_, number)| number).collect())
    }
}

fn directory_path(base: &Path, number: u64) -> anyhow::Result<Path> {
    Ok(base.join(Name::new(format!("d{number:06}").as_bytes())?)?)
}

fn file_name(number: u64) -> anyhow::Result<Name> {
    Ok(Name::new(format!("f{number:07}").as_bytes())?)
}

/// Parses a name produced by [`file_name`]. Returns `None` for any other name.
fn parse_file_number(name: &Name) -> Option<usize> {
    let number = std::str::from_utf8(name.as_bytes()).ok()?.strip_prefix('f')?.parse().ok()?;
    (file_name(number).ok()?.as_bytes() == name.as_bytes()).then(|| usize::try_from(number).ok())?
}

/// Prints the final progress when dropped, including after an interruption.
struct SummaryGuard(Arc<PopulateProgress>);

impl Drop for SummaryGuard {
    fn drop(&mut self) {
        self.0.bar.finish_and_clear();
        print_line(&self.0.format_line());
    }
}

/// Counts and displays the files that were created or already existed.
#[derive(Debug)]
struct PopulateProgress {
    bar: ProgressBar,
    prints_lines: bool,
    started: Instant,
    total: u64,
    existing: AtomicU64,
    created: AtomicU64,
    /// Seconds after the start at which the next line is due.
    next_line: AtomicU64,
}

impl PopulateProgress {
    fn new(total: u64) -> Self {
        let is_terminal = std::io::stderr().is_terminal();
        let target = if is_terminal { ProgressDrawTarget::stderr_with_hz(4) } else { ProgressDrawTarget::hidden() };
        let bar = ProgressBar::with_draw_target(Some(total), target);
        let style = ProgressStyle::with_template("{percent:>3}% [{bar:30}] {msg}").expect("valid template");
        bar.set_style(style.progress_chars("=> "));
        let zero = || AtomicU64::new(0);
        Self {
            bar,
            prints_lines: !is_terminal,
            started: Instant::now(),
            total,
            existing: zero(),
            created: zero(),
            next_line: zero(),
        }
    }

    /// Records files that already existed.
    fn record_existing(&self, files: u64) {
        self.existing.fetch_add(files, Ordering::Relaxed);
        self.bar.inc(files);
    }

    fn record_created(&self) {
        self.created.fetch_add(1, Ordering::Relaxed);
        self.bar.inc(1);
        let now = self.started.elapsed().as_secs();
        let due_secs = self.next_line.load(Ordering::Relaxed);
        let next_due_secs = now + if self.prints_lines { LINE_INTERVAL.as_secs() } else { 1 };
        if now >= due_secs
            && self.next_line.compare_exchange(due_secs, next_due_secs, Ordering::Relaxed, Ordering::Relaxed).is_ok()
            && now > 0
        {
            if self.prints_lines { print_line(&self.format_line()) } else { self.bar.set_message(self.format_line()) }
        }
    }

    fn format_line(&self) -> String {
        let existing = self.existing.load(Ordering::Relaxed);
        let created = self.created.load(Ordering::Relaxed);
        format_line((existing, created), self.total, self.started.elapsed())
    }
}

/// Formats a line such as `1,500 of 10,000 files, 500 of them already existed; 100 files/s, 85 s left`.
fn format_line((existing, created): (u64, u64), total: u64, elapsed: Duration) -> String {
    let rate = created as f64 / elapsed.as_secs_f64().max(0.001);
    let remaining = total.saturating_sub(existing + created) as f64 / rate.max(1e-3);
    let progress = format!("{} of {} files", thousands(existing + created), thousands(total));
    let suffix =
        if existing > 0 { format!(", {} of them already existed", thousands(existing)) } else { String::new() };
    format!("{progress}{suffix}; {} files/s, {remaining:.0} s left", thousands(rate as u64))
}

#[expect(clippy::print_stderr, reason = "progress goes to stderr")]
fn print_line(line: &str) {
    eprintln!("{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_shows_existing_files_rate_and_eta() {
        assert_eq!(
            format_line((500, 1000), 10_000, Duration::from_secs(10)),
            "1,500 of 10,000 files, 500 of them already existed; 100 files/s, 85 s left"
        );
        assert_eq!(format_line((0, 0), 0, Duration::ZERO), "0 of 0 files; 0 files/s, 0 s left");
    }

    #[test]
    fn only_generated_names_are_recognized() {
        for number in [0, 7, 9_999_999, 10_000_000] {
            let name = file_name(number).expect("valid name");
            assert_eq!(parse_file_number(&name), usize::try_from(number).ok());
        }
        for name in ["f7", "f+000007", "g0000007", "f000000x"] {
            assert_eq!(parse_file_number(&Name::new(name.as_bytes()).expect("valid name")), None, "{name}");
        }
    }
}
