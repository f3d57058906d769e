//! Skipping tests whose prerequisites the machine lacks.

use std::io::Write as _;

/// Returns whether any of `reasons` is set. If so, reports the skipped test directly to stderr, bypassing output
/// capture.
pub fn skipped(test: &str, reasons: &[Option<&str>]) -> bool {
    let Some(reason) = reasons.iter().flatten().next() else { return false };
    let mut stderr = std::io::stderr().lock();
    writeln!(stderr, "SKIPPED: {test}: {reason}").expect("failed to write to stderr");
    true
}
