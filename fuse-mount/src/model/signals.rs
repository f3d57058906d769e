//! Detects pending signals of threads that wait for a reply. `FUSE_INTERRUPT` does not identify the signal, so `/proc` is polled.
//!
//! Threads in a PID namespace that the daemon cannot see are never interrupted.

use std::time::Duration;

/// The interval at which `/proc` is read.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a request waits before signals other than `SIGKILL` interrupt it.
const INTERRUPT_DELAY: Duration = Duration::from_secs(1);

const KILL: u64 = bit(libc::SIGKILL);
/// The signals that request the termination of a program.
const TERMINATING: u64 = KILL | bit(libc::SIGHUP) | bit(libc::SIGINT) | bit(libc::SIGQUIT) | bit(libc::SIGTERM);

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Pending signals that a thread neither blocks nor ignores, as a bit mask; bit 0 is signal 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PendingSignals(u64);

impl PendingSignals {
    fn for_thread(thread: u32) -> Self {
        let status = std::fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
        Self::parse(&status)
    }

    /// Parses the content of proc_pid_status(5).
    fn parse(status: &str) -> Self {
        let mask = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|text| u64::from_str_radix(text.trim(), 16).ok()).unwrap_or(0)
        };
        Self((mask("SigPnd:") | mask("ShdPnd:")) & !mask("SigBlk:") & !mask("SigIgn:"))
    }
}

/// Resolves when a thread has any pending signal.
pub(crate) async fn wait_for_signal(thread: u32) {
    while PendingSignals::for_thread(thread) == PendingSignals(0) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Resolves when a thread is killed. Unless `only_killed` is set, the other [`TERMINATING`] signals also count after
/// [`INTERRUPT_DELAY`].
///
/// Programs do not expect `EINTR` from file operations for any other signal. A signal whose default action is fatal
/// appears as `SIGKILL` on each thread.
pub(crate) async fn wait_for_termination(thread: u32, only_killed: bool) {
    let started_at = tokio::time::Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mask = if only_killed || started_at.elapsed() < INTERRUPT_DELAY { KILL } else { TERMINATING };
        if PendingSignals::for_thread(thread).0 & mask != 0 {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_and_ignored_signals_are_not_pending() {
        let status = "Name:\tcat\nSigPnd:\t0000000000000100\nShdPnd:\t0000000000004003\n\
                      SigBlk:\t0000000000000001\nSigIgn:\t0000000000000002\nSigCgt:\t0000000000000000\n";
        assert_eq!(PendingSignals::parse(status), PendingSignals(KILL | bit(libc::SIGTERM)));
    }

    #[test]
    fn invisible_thread_has_no_signals() {
        assert_eq!(PendingSignals::for_thread(u32::MAX), PendingSignals(0));
        assert_eq!(PendingSignals::for_thread(0), PendingSignals(0));
    }
}
