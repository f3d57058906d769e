//! Progress reporting: a bar on a terminal, periodic lines otherwise, and a final summary.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use types::ByteSize;

use super::output::count;

/// The interval between progress lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The progress of a transfer. Clones are cheap and share the same counters.
#[derive(Debug, Clone)]
pub(crate) struct ProgressDisplay(Arc<ProgressCounters>);

#[derive(Debug)]
struct ProgressCounters {
    verb: &'static str,
    bar: ProgressBar,
    files: AtomicU64,
    bytes: AtomicU64,
    /// The number of files that were skipped as up to date. They are not counted in `files`.
    up_to_date: AtomicU64,
    total: Option<(u64, u64)>,
    started: Instant,
    prints_lines: bool,
    /// Seconds after the start at which the next line is due.
    next_line: AtomicU64,
}

impl ProgressDisplay {
    /// Starts reporting. `verb` is used as in "stored 3 files"; `total` is the number of files and bytes, if known.
    pub(crate) fn new(verb: &'static str, total: Option<(u64, u64)>) -> Self {
        let is_terminal = std::io::stderr().is_terminal();
        let bar = ProgressBar::with_draw_target(
            total.map(|(_, bytes)| bytes),
            if is_terminal { ProgressDrawTarget::stderr_with_hz(8) } else { ProgressDrawTarget::hidden() },
        );
        let template = match total {
            Some(_) => {
                "{percent:>3}% [{bar:30}] {binary_bytes}/{binary_total_bytes}  {binary_bytes_per_sec}  ETA {eta}  {msg}"
            }
            None => "{spinner} {binary_bytes}  {binary_bytes_per_sec}  {elapsed}  {msg}",
        };
        let style = ProgressStyle::with_template(template).expect("valid template");
        bar.set_style(style.progress_chars("=> "));
        let next_line = AtomicU64::new(LINE_INTERVAL.as_secs());
        let [files, bytes, up_to_date] = [0; 3].map(AtomicU64::new);
        let started = Instant::now();
        Self(Arc::new(ProgressCounters {
            verb,
            bar,
            files,
            bytes,
            up_to_date,
            total,
            started,
            prints_lines: !is_terminal,
            next_line,
        }))
    }

    /// Returns an instance that shows neither a bar nor progress lines.
    pub(crate) fn hidden() -> Self {
        let bar = ProgressBar::hidden();
        let zero = || AtomicU64::new(0);
        let started = Instant::now();
        let inner = ProgressCounters {
            verb: "",
            bar,
            files: zero(),
            bytes: zero(),
            up_to_date: zero(),
            total: None,
            started,
            prints_lines: false,
            next_line: zero(),
        };
        Self(Arc::new(inner))
    }

    /// Records that `bytes` more bytes have been transferred.
    pub(crate) fn bytes(&self, bytes: usize) {
        let ProgressCounters { bar, bytes: sum, prints_lines, .. } = &*self.0;
        sum.fetch_add(bytes as u64, Ordering::Relaxed);
        bar.inc(bytes as u64);
        if *prints_lines {
            self.print_line_if_due();
        }
    }

    pub(crate) fn file_done(&self) {
        let completed_files = 1 + self.0.files.fetch_add(1, Ordering::Relaxed);
        match self.0.total {
            Some((files, _)) => self.0.bar.set_message(format!("{completed_files}/{files} files")),
            None => self.0.bar.set_message(count(completed_files, "file", "files")),
        }
        if self.0.prints_lines {
            self.print_line_if_due();
        }
    }

    /// Records a file that was skipped because it is up to date.
    pub(crate) fn up_to_date(&self) {
        self.0.up_to_date.fetch_add(1, Ordering::Relaxed);
    }

    fn print_line_if_due(&self) {
        let now = self.0.started.elapsed().as_secs();
        let due_secs = self.0.next_line.load(Ordering::Relaxed);
        let next_due_secs = now + LINE_INTERVAL.as_secs();
        if now >= due_secs
            && self.0.next_line.compare_exchange(due_secs, next_due_secs, Ordering::Relaxed, Ordering::Relaxed).is_ok()
        {
            let (files, bytes) = self.transferred();
            print_line(&format_progress(self.0.verb, (files, bytes), self.0.total, self.0.started.elapsed()));
        }
    }

    /// Hides the bar while `print` runs.
    pub(crate) fn suspend(&self, print: impl FnOnce()) {
        self.0.bar.suspend(print);
    }

    /// Removes the bar and optionally prints a summary.
    pub(crate) fn end(&self, with_summary: bool) {
        self.0.bar.finish_and_clear();
        if !with_summary {
            return;
        }
        let (files, bytes) = self.transferred();
        let mut text = format_summary(self.0.verb, files, bytes, self.0.started.elapsed());
        match self.0.up_to_date.load(Ordering::Relaxed) {
            0 => {}
            skipped => text.push_str(&format!("; {} up to date", count(skipped, "file was", "files were"))),
        }
        print_line(&text);
    }

    /// Returns the numbers of files and bytes transferred so far.
    fn transferred(&self) -> (u64, u64) {
        (self.0.files.load(Ordering::Relaxed), self.0.bytes.load(Ordering::Relaxed))
    }
}

fn print_line(line: &str) {
    super::exit::to_stderr(&format!("{line}\n"));
}

/// Formats a summary such as `stored 3 files, 1.50MiB in 0.5 s (3.00MiB/s)`.
fn format_summary(verb: &str, files: u64, bytes: u64, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64();
    let rate = ByteSize::new((bytes as f64 / seconds.max(0.001)) as u64).human();
    format!("{verb} {}, {} in {seconds:.1} s ({rate}/s)", count(files, "file", "files"), ByteSize::new(bytes).human())
}

/// Formats a line such as `so far stored 1 of 2 files, 1.00MiB of 4.00MiB in 10.0 s (102KiB/s, 30 s left)`.
fn format_progress(verb: &str, transferred: (u64, u64), total: Option<(u64, u64)>, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64();
    let rate = transferred.1 as f64 / seconds.max(0.001);
    let bytes = ByteSize::new(transferred.1).human();
    let speed = ByteSize::new(rate as u64).human();
    match total {
        None => {
            format!("so far {verb} {}, {bytes} in {seconds:.1} s ({speed}/s)", count(transferred.0, "file", "files"))
        }
        Some((files, total_bytes)) => {
            let remaining_secs = total_bytes.saturating_sub(transferred.1) as f64 / rate.max(1.0);
            let files = count(files, "file", "files");
            let total_bytes = ByteSize::new(total_bytes).human();
            format!(
                "so far {verb} {} of {files}, {bytes} of {total_bytes} in {seconds:.1} s ({speed}/s, {remaining_secs:.0} s left)",
                transferred.0
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_estimates_remaining_time() {
        let elapsed = Duration::from_secs(10);
        assert_eq!(
            format_progress("stored", (1, 1 << 20), Some((2, 4 << 20)), elapsed),
            "so far stored 1 of 2 files, 1.00MiB of 4.00MiB in 10.0 s (102KiB/s, 30 s left)"
        );
        assert_eq!(
            format_progress("stored", (0, 10 << 20), None, elapsed),
            "so far stored 0 files, 10.0MiB in 10.0 s (1.00MiB/s)"
        );
    }

    #[test]
    fn summary_reports_files_bytes_and_rate() {
        let text = format_summary("stored", 1234, 3 << 20, Duration::from_millis(1500));
        assert_eq!(text, "stored 1,234 files, 3.00MiB in 1.5 s (2.00MiB/s)");
        assert_eq!(format_summary("fetched", 1, 7, Duration::ZERO), "fetched 1 file, 7B in 0.0 s (6.84KiB/s)");
    }
}
