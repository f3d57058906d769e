//! Reports on the transfers that the library performs: restores and mirror rounds.

use std::time::Duration;

use client::TransferProgress;

use crate::base::exit::print_error;
use crate::base::output::{SizeFormat, count, escape_name};
use crate::base::progress::ProgressDisplay;

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `work`, and shows its counters meanwhile.
pub(crate) async fn with_progress<T>(
    verb: &'static str,
    counters: &TransferProgress,
    work: impl Future<Output = T>,
) -> T {
    let progress = ProgressDisplay::new(verb, None);
    let mut entries = 0;
    let mut bytes = 0;
    let mut has_waited = false;
    let mut work = Box::pin(work);
    let mut ticks = tokio::time::interval(REFRESH_INTERVAL);
    let result = loop {
        tokio::select! {
            result = &mut work => break result,
            _ = ticks.tick() => {
                if let Some(timeout) = counters.lock_wait().filter(|_| !has_waited) {
                    progress.suspend(|| report_lock_wait(timeout));
                    has_waited = true;
                }
                let now = (counters.entries(), counters.bytes());
                (entries..now.0).for_each(|_| progress.file_done());
                progress.bytes(usize::try_from(now.1 - bytes).unwrap_or(usize::MAX));
                (entries, bytes) = now;
            }
        }
    };
    progress.end(false);
    result
}

fn report_lock_wait(timeout: Duration) {
    let timeout = humantime::format_duration(timeout);
    print_error(&format!(
        "waiting up to {timeout} for the lock of another mirror or restore, which may have been killed"
    ));
}

/// Formats the counters, such as `3 entries, 1.00KiB`.
pub(crate) fn totals(counters: &TransferProgress) -> String {
    format!("{}, {}", count(counters.entries(), "entry", "entries"), SizeFormat::Human.show(counters.bytes()))
}

/// Prints warnings about metadata that the transfer could not preserve.
pub(crate) fn warn_of_omissions(counters: &TransferProgress) {
    let entries = counters.owners_not_kept();
    if entries > 0 {
        let entries = count(entries, "entry", "entries");
        print_error(&format!(
            "the owner or group of {entries} differs from the original; only the superuser can set it"
        ));
    }
    counters.notices().iter().for_each(|notice| print_error(notice));
    let (paths, total) = counters.unreadable();
    for path in &paths {
        let effect = if path.ends_with(b"/") { "restored without its encryption key" } else { "not restored" };
        let path = escape_name(path, true);
        print_error(&format!("{}: {effect}, because the key cannot be used", String::from_utf8_lossy(&path)));
    }
    if let rest @ 1.. = total - paths.len() as u64 {
        print_error(&format!("the same holds for {}", count(rest, "more entry", "more entries")));
    }
}
