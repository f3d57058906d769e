//! Work that is done in a session with the cluster. The session ends with it, also when a signal ends the command.

use std::sync::LazyLock;
use std::time::Duration;

use client::health::Facts;
use client::{Client, Config};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::TaskTracker;

use super::address_source::Source;
use crate::base::exit::{self, Failure};

/// A person who waits for longer is told what for: longer than an election takes.
const FIRST_NOTICE: Duration = Duration::from_secs(2);
/// Between further notices.
const NOTICE: Duration = Duration::from_secs(10);
/// How long an interrupted command takes to end its session in order.
const CLOSING: Duration = Duration::from_secs(5);

/// What [`uninterrupted`] has begun.
static STEPS: LazyLock<TaskTracker> = LazyLock::new(TaskTracker::new);

/// Connects, does the work, and ends the session.
pub(crate) async fn run(config: Config, work: impl AsyncFnOnce(&Client) -> Result<(), Failure>) -> Result<(), Failure> {
    let client = until_interrupted(connect(config)).await?;
    let done = until_interrupted(work(&client)).await;
    close(&client).await;
    done
}

/// Returns a client that creates files in the storage class of the option `--class`, if that is given.
pub(crate) async fn with_class(client: &Client, class: Option<&str>) -> Result<Client, Failure> {
    let Some(class) = class else { return Ok(client.clone()) };
    Ok(client.with_storage_class(&known_class(client, class).await?.name).await?)
}

/// Returns the storage class with this name, or an error that lists all classes.
pub(crate) async fn known_class(client: &Client, name: &str) -> Result<client::StorageClass, Failure> {
    let catalog = client.admin().storage_classes().await?;
    let unknown = || Failure::Failed(format!("{name:?} is not a storage class; use one of {}", catalog.names()));
    catalog.find(name).cloned().ok_or_else(unknown)
}

/// Closes the session of a client. A session that cannot be closed expires by itself.
pub(crate) async fn close(client: &Client) {
    let close = async {
        STEPS.close();
        STEPS.wait().await;
        client.close().await
    };
    let closing = async { Ok(tokio::time::timeout(CLOSING, close).await) };
    match until_interrupted(closing).await {
        Ok(Ok(Ok(()))) => {}
        other => tracing::debug!(?other, "cannot close the session"),
    }
}

/// Completes a short step even if the work that waits for it is interrupted.
pub(crate) async fn uninterrupted<T: Send + 'static>(step: impl Future<Output = T> + Send + 'static) -> T {
    STEPS.spawn(step).await.expect("a step does not panic")
}

/// Connects, and reports what is missing when that takes long.
pub(crate) async fn connect(config: Config) -> Result<Client, Failure> {
    let connected = Client::connect(config.clone());
    tokio::pin!(connected);
    let mut patience = FIRST_NOTICE;
    loop {
        let notice = async {
            tokio::time::sleep(patience).await;
            obstacle(&config).await
        };
        tokio::select! {
            connected = &mut connected => return Ok(connected?),
            notice = notice => notice.iter().for_each(|notice| exit::complain(notice)),
        }
        patience = NOTICE;
    }
}

/// Explains why there is no connection yet. Returns `None` if a leader answers: the connection is only slow.
async fn obstacle(config: &Config) -> Option<String> {
    let facts = Facts::ask_namenodes(config).await;
    if facts.leader().is_some() {
        return None;
    }
    let namenodes = facts.namenodes;
    let silent =
        namenodes.iter().filter_map(|answer| Some(format!("{}: {}", answer.address, answer.status.as_ref().err()?)));
    let silent: Vec<String> = silent.collect();
    let timeout = humantime::format_duration(config.op_timeout);
    Some(match namenodes.len() - silent.len() {
        0 => format!(
            "no namenode answers: {}; are the addresses in {} right? Trying for up to {timeout}",
            silent.join(", "),
            Source::of_process()
        ),
        answering => {
            format!(
                "{answering} of {} namenodes answer, but there is no leader yet; trying for up to {timeout}",
                namenodes.len()
            )
        }
    })
}

/// Ctrl-C, SIGTERM and the end of the terminal drop the work: what was not finished is cleaned up on the way out.
pub(crate) async fn until_interrupted<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::Failed(exit::reason(&error)));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    // nohup(1) starts commands that are to outlive their terminal.
    let mut hangup = if ignores_hangup() { None } else { Some(listen(SignalKind::hangup())?) };
    let hung_up = async {
        match &mut hangup {
            Some(hangup) => hangup.recv().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        // A signal counts, even if the work could go on at the same moment.
        biased;
        _ = interrupt.recv() => Err(interrupted()),
        _ = terminate.recv() => Err(interrupted()),
        _ = hung_up => Err(interrupted()),
        done = work => done,
    }
}

fn interrupted() -> Failure {
    Failure::Failed("interrupted".to_owned())
}

/// Whether whoever started this process had it ignore SIGHUP.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    ignored(&status, SignalKind::hangup().as_raw_value())
}

/// Reads the set of ignored signals, a bit for each, from 1 on.
fn ignored(status: &str, signal: i32) -> bool {
    let set = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let set = set.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0);
    set & (1 << (signal - 1)) != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_status() {
        let status = "Name:\tashlar\nSigBlk:\t0000000000000001\nSigIgn:\t0000000000001002\n";
        assert_eq!([1, 2, 13, 15].map(|signal| ignored(status, signal)), [false, true, true, false]);
        assert!(!ignored("", 1));
    }
}
