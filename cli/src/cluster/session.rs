//! Runs a command in a client session, and closes the session afterwards, even if a signal interrupts the command.

use std::sync::LazyLock;
use std::time::Duration;

use client::health::Facts;
use client::{Client, Config};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::TaskTracker;

use super::address_source::AddressSource;
use crate::base::exit::{self, CliError};

/// The delay before the first notice about a slow connection. It is longer than an election.
const FIRST_NOTICE_DELAY: Duration = Duration::from_secs(2);
/// The interval between further notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum time to wait for the session to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The tasks started by [`uninterrupted`], which must finish before the session closes.
static UNINTERRUPTIBLE_TASKS: LazyLock<TaskTracker> = LazyLock::new(TaskTracker::new);

/// Connects, runs `work`, and closes the session.
pub(crate) async fn run(
    config: Config,
    work: impl AsyncFnOnce(&Client) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let client = until_interrupted(connect(config)).await?;
    let result = until_interrupted(work(&client)).await;
    close(&client).await;
    result
}

/// Returns a client that creates files in the storage class of the option `--class`, if that is given.
pub(crate) async fn with_class(client: &Client, class: Option<&str>) -> Result<Client, CliError> {
    let Some(class) = class else { return Ok(client.clone()) };
    Ok(client.with_storage_class(&known_class(client, class).await?.name).await?)
}

/// Returns the storage class with this name, or an error that lists all classes.
pub(crate) async fn known_class(client: &Client, name: &str) -> Result<client::StorageClass, CliError> {
    let catalog = client.admin().storage_classes().await?;
    let unknown_class = || CliError::Failed(format!("{name:?} is not a storage class; use one of {}", catalog.names()));
    catalog.find(name).cloned().ok_or_else(unknown_class)
}

/// Closes the session of a client. A session that cannot be closed expires by itself.
pub(crate) async fn close(client: &Client) {
    let close = async {
        UNINTERRUPTIBLE_TASKS.close();
        UNINTERRUPTIBLE_TASKS.wait().await;
        client.close().await
    };
    let close_with_timeout = async { Ok(tokio::time::timeout(CLOSE_TIMEOUT, close).await) };
    match until_interrupted(close_with_timeout).await {
        Ok(Ok(Ok(()))) => {}
        other => tracing::debug!(?other, "cannot close the session"),
    }
}

/// Completes a short step even if the work that waits for it is interrupted.
pub(crate) async fn uninterrupted<T: Send + 'static>(step: impl Future<Output = T> + Send + 'static) -> T {
    UNINTERRUPTIBLE_TASKS.spawn(step).await.expect("a step does not panic")
}

/// Connects to the cluster, and prints periodic diagnostics if that takes long.
pub(crate) async fn connect(config: Config) -> Result<Client, CliError> {
    let connection = Client::connect(config.clone());
    tokio::pin!(connection);
    let mut delay = FIRST_NOTICE_DELAY;
    loop {
        let notice = async {
            tokio::time::sleep(delay).await;
            diagnose_connection(&config).await
        };
        tokio::select! {
            connection = &mut connection => return Ok(connection?),
            notice = notice => notice.iter().for_each(|notice| exit::print_error(notice)),
        }
        delay = NOTICE_INTERVAL;
    }
}

/// Explains why there is no connection yet. Returns `None` if a leader answers: the connection is only slow.
async fn diagnose_connection(config: &Config) -> Option<String> {
    let facts = Facts::ask_namenodes(config).await;
    if facts.leader().is_some() {
        return None;
    }
    let namenodes = facts.namenodes;
    let errors =
        namenodes.iter().filter_map(|reply| Some(format!("{}: {}", reply.address, reply.status.as_ref().err()?)));
    let errors: Vec<String> = errors.collect();
    let timeout = humantime::format_duration(config.op_timeout);
    Some(match namenodes.len() - errors.len() {
        0 => format!(
            "no namenode answers: {}; are the addresses in {} right? Trying for up to {timeout}",
            errors.join(", "),
            AddressSource::current()
        ),
        reachable => {
            format!(
                "{reachable} of {} namenodes answer, but there is no leader yet; trying for up to {timeout}",
                namenodes.len()
            )
        }
    })
}

/// Runs `work`, and cancels it on SIGINT, SIGTERM or SIGHUP. Its destructors clean up anything unfinished.
pub(crate) async fn until_interrupted<T>(work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let listen = |kind| signal(kind).map_err(|error| CliError::Failed(exit::reason(&error)));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    // Under nohup(1) the command must outlive its terminal.
    let mut hangup = if ignores_hangup() { None } else { Some(listen(SignalKind::hangup())?) };
    let hangup_signal = async {
        match &mut hangup {
            Some(hangup) => hangup.recv().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        // Signals take priority if the work is ready at the same time.
        biased;
        _ = interrupt.recv() => Err(interrupted_error()),
        _ = terminate.recv() => Err(interrupted_error()),
        _ = hangup_signal => Err(interrupted_error()),
        result = work => result,
    }
}

fn interrupted_error() -> CliError {
    CliError::Failed("interrupted".to_owned())
}

/// Returns whether this process was started with SIGHUP ignored.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    is_ignored(&status, SignalKind::hangup().as_raw_value())
}

/// Returns whether `signal` is in the `SigIgn` mask of a process status. Bit 0 is signal 1.
fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0);
    mask & (1 << (signal - 1)) != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_status() {
        let status = "Name:\tashlar\nSigBlk:\t0000000000000001\nSigIgn:\t0000000000001002\n";
        assert_eq!([1, 2, 13, 15].map(|signal| is_ignored(status, signal)), [false, true, true, false]);
        assert!(!is_ignored("", 1));
    }
}
