//! Waits until the blocks of files are stored as their class requests, and explains a lack of progress.

use std::time::{Duration, Instant};

use client::health::Assessment;
use client::{BacklogReason, ClassProgress, Client, Config, Place, StorageClass};
use futures::{StreamExt as _, stream};
use types::ByteSize;

use crate::base::exit::{self, CliError};
use crate::cluster::remote::is_absent;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time without progress after which the reasons are printed.
const EXPLAIN_AFTER: Duration = Duration::from_secs(20);
/// The time without progress after which the command checks with the leader whether only a remainder is left.
const REMAINDER_AFTER: Duration = Duration::from_secs(2);
const CONCURRENT_QUERIES: usize = 64;

/// The files that still have unconverted blocks, and the total progress of the finished ones.
struct Conversion {
    waiting: Vec<Place>,
    finished: ClassProgress,
}

impl Conversion {
    /// Queries the waiting files, and returns the progress of all.
    async fn poll(&mut self, client: &Client) -> Result<ClassProgress, CliError> {
        let query = async |file: Place| (client.class_progress(&file).await, file);
        let mut replies = stream::iter(std::mem::take(&mut self.waiting)).map(query).buffered(CONCURRENT_QUERIES);
        let mut total = ClassProgress::default();
        while let Some((reply, file)) = replies.next().await {
            match reply {
                Ok(progress) if progress.waiting_bytes == 0 => self.finished += progress,
                Ok(progress) => {
                    total += progress;
                    self.waiting.push(file);
                }
                Err(error) if is_absent(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        total += self.finished;
        Ok(total)
    }
}

/// Waits until all blocks are converted, or the rest cannot fill a stripe. Fails after `timeout` without progress.
pub(super) async fn until_converted(
    client: &Client,
    config: &Config,
    class: &StorageClass,
    files: Vec<Place>,
    timeout: Duration,
) -> Result<(), CliError> {
    let mut conversion = Conversion { waiting: files, finished: ClassProgress::default() };
    let started = Instant::now();
    let mut min_waiting = u64::MAX;
    let mut last_progress = Instant::now();
    let mut is_explained = false;
    loop {
        let poll_started = Instant::now();
        let total = conversion.poll(client).await?;
        if total.waiting_bytes < min_waiting {
            (min_waiting, last_progress, is_explained) = (total.waiting_bytes, Instant::now(), false);
            exit::to_stderr(&format!("{}\n", summary(total)));
        }
        if total.waiting_bytes == 0 {
            let next_stage = class.stages.iter().find(|stage| stage.code.is_some() && !stage.age.is_zero());
            if let Some(stage) = next_stage.filter(|_| total.coded_bytes < total.bytes) {
                exit::to_stderr(&format!("the other blocks are coded when they reach the stage {stage}\n"));
            }
            return Ok(());
        }
        let waiting = ByteSize::new(total.waiting_bytes).human();
        if last_progress.elapsed() >= REMAINDER_AFTER && is_remainder(config, class, total.waiting_bytes, started).await
        {
            exit::to_stderr(&format!(
                "{waiting} cannot fill a stripe, and keep their replicas until more data of the class arrives\n"
            ));
            return Ok(());
        }
        if !is_explained && last_progress.elapsed() >= EXPLAIN_AFTER.min(timeout) {
            let reasons = reasons(config, class).await;
            exit::print_error(&format!("{waiting} not converted yet{reasons}; see `ashlar admin doctor`"));
            is_explained = true;
        }
        if last_progress.elapsed() >= timeout {
            let timeout = humantime::format_duration(timeout);
            exit::print_error(&format!(
                "no progress for {timeout}; the class is set, and the remaining blocks are converted when that is possible"
            ));
            return Err(CliError::Unhealthy);
        }
        // Polling a large tree takes at most half of the time.
        tokio::time::sleep(POLL_INTERVAL.max(poll_started.elapsed())).await;
    }
}

fn summary(total: ClassProgress) -> String {
    let [bytes, coded, waiting] =
        [total.bytes, total.coded_bytes, total.waiting_bytes].map(|bytes| ByteSize::new(bytes).human());
    format!("{bytes} in blocks: {coded} coded, {waiting} waiting")
}

/// Returns whether the waiting bytes are too few blocks for a stripe, according to a scan that ended after `since`.
async fn is_remainder(config: &Config, class: &StorageClass, waiting: u64, since: Instant) -> bool {
    let cluster = Assessment::ask(config).await;
    let scan_age = cluster.facts.leader().and_then(|leader| leader.redundancy).map(|scan| scan.scan_age);
    let Some(stripes) = cluster.stripes.filter(|_| scan_age.is_some_and(|age| age < since.elapsed())) else {
        return false;
    };
    let backlog: Vec<_> = stripes.waiting.iter().filter(|backlog| backlog.class == class.name).collect();
    matches!(backlog[..], [only] if only.reason == BacklogReason::TooFewBlocks && only.bytes >= waiting)
}

/// Returns the leader's reasons for the backlog of a class, prefixed with a colon. Returns an empty string if none are
/// visible to the user.
async fn reasons(config: &Config, class: &StorageClass) -> String {
    let Some(stripes) = Assessment::ask(config).await.stripes else { return String::new() };
    let backlog = stripes.waiting.iter().filter(|backlog| backlog.class == class.name);
    let mut reasons: Vec<_> = backlog.map(|backlog| backlog.reason).map(BacklogReason::description).collect();
    if reasons.is_empty() && stripes.misplaced_bytes > 0 {
        reasons.push("replicas are on another medium");
    }
    if reasons.is_empty() { String::new() } else { format!(": {}", reasons.join(", ")) }
}
