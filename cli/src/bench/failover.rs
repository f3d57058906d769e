//! `meta.failover` and `meta.transfer`: how long clients stall when the leader is killed or transfers leadership.
//!
//! Sessions create files and read continuously. The result is the longest gap between two replies to changes, or to
//! reads, from the kill until the namenode has restarted and caught up. No operation may fail, and every acknowledged
//! file must exist at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use client::{Admin, Client, CreateOptions, MemberStatus, MkdirOptions};
use tokio::task::JoinSet;
use tracing::info;
use types::{Name, NodeId, Path};

use super::processes::BenchProcesses;
use super::report::{BenchReporter, BenchSample, Measurement, latencies};

/// The number of writing clients, and also of reading clients. Each has its own session and one operation in flight.
const SESSIONS: u64 = 4;
/// How long the cluster may take to recover before the benchmark fails.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between status checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Tracks the time of the last reply and the longest gap between replies.
#[derive(Debug)]
struct GapTracker {
    origin: Instant,
    last_nanos: AtomicU64,
    longest_nanos: AtomicU64,
}

impl GapTracker {
    fn new() -> Self {
        Self { origin: Instant::now(), last_nanos: AtomicU64::new(0), longest_nanos: AtomicU64::new(0) }
    }

    fn record_reply(&self) {
        let now = self.origin.elapsed().as_nanos() as u64;
        let last_nanos = self.last_nanos.fetch_max(now, Ordering::Relaxed);
        self.longest_nanos.fetch_max(now.saturating_sub(last_nanos), Ordering::Relaxed);
    }

    /// Waits for the next reply.
    async fn wait_for_reply(&self) -> anyhow::Result<()> {
        let last = self.last_nanos.load(Ordering::Relaxed);
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while self.last_nanos.load(Ordering::Relaxed) == last {
            ensure!(Instant::now() < deadline, "no reply for {RECOVERY_TIMEOUT:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Discards the gaps recorded so far.
    fn reset(&self) {
        self.longest_nanos.store(0, Ordering::Relaxed);
    }

    /// Returns the longest gap since the last reset, including the current one.
    fn longest_gap(&self) -> Duration {
        let current = (self.origin.elapsed().as_nanos() as u64).saturating_sub(self.last_nanos.load(Ordering::Relaxed));
        Duration::from_nanos(self.longest_nanos.load(Ordering::Relaxed).max(current))
    }
}

/// The state that the load-generating clients share with the benchmark.
#[derive(Debug)]
struct FailoverLoad {
    changes: GapTracker,
    reads: GapTracker,
    created: AtomicU64,
    errors: AtomicU64,
    stop: AtomicBool,
}

impl FailoverLoad {
    fn reset(&self) {
        self.changes.reset();
        self.reads.reset();
    }

    /// Waits until both changes and reads succeed again. An earlier kill would merge two outages into one.
    async fn wait_for_replies(&self) -> anyhow::Result<()> {
        self.changes.wait_for_reply().await?;
        self.reads.wait_for_reply().await
    }

    fn longest_gap(&self) -> Duration {
        self.changes.longest_gap().max(self.reads.longest_gap())
    }

    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }
}

/// Measures `kills` leader kills, followed by as many leadership transfers.
pub(super) async fn measure(
    cluster: &mut BenchProcesses,
    kills: u32,
    reporter: &mut BenchReporter,
) -> anyhow::Result<()> {
    cluster.start()?;
    cluster.ready().await?;
    let config = cluster.client_config();
    let admin = Admin::unconnected(&config);
    let base = Path::parse(format!("/ashlar-bench-{}", std::process::id()).as_bytes())?;
    let probe = Client::connect(config.clone()).await?;
    probe.mkdir(&base, MkdirOptions::default()).await?;

    let (load, mut sessions) = start_load(&config, &base).await?;
    load.wait_for_replies().await?;
    let mut failover_gaps = Vec::new();
    for _ in 0..kills {
        load.reset();
        let new = fail_over(cluster, &admin).await?;
        load.wait_for_replies().await?;
        let changes = load.changes.longest_gap();
        let reads = load.reads.longest_gap();
        info!(%new, ?changes, ?reads, "another leads");
        failover_gaps.push(changes.max(reads));
    }
    let mut transfer_gaps = Vec::new();
    for _ in 0..kills {
        load.reset();
        admin.transfer(None).await?;
        wait_until_caught_up(&admin, config.namenodes.len(), 0).await?;
        load.wait_for_replies().await?;
        transfer_gaps.push(load.longest_gap());
    }
    load.stop.store(true, Ordering::Relaxed);
    let mut first_error = None;
    while let Some(result) = sessions.join_next().await {
        first_error = first_error.or(result?.err());
    }

    let errors = load.errors.load(Ordering::Relaxed);
    reporter.print(&measurement("meta.failover", &failover_gaps, errors)?)?;
    reporter.print(&measurement("meta.transfer", &transfer_gaps, errors)?)?;
    if let Some(error) = first_error {
        return Err(error.context(format!("{errors} operations failed; the first error")));
    }
    let created_files = load.created.load(Ordering::Relaxed);
    let existing_files = probe.stat(&base).await?.usage.map_or(0, |usage| usage.files);
    ensure!(existing_files == created_files, "{created_files} files were acknowledged, but {existing_files} exist");
    probe.delete(&base, true).await?;
    probe.close().await?;
    Ok(())
}

type Sessions = JoinSet<anyhow::Result<()>>;

/// Starts the writing and the reading clients.
async fn start_load(config: &client::Config, base: &Path) -> anyhow::Result<(Arc<FailoverLoad>, Sessions)> {
    let load = Arc::new(FailoverLoad {
        changes: GapTracker::new(),
        reads: GapTracker::new(),
        created: AtomicU64::new(0),
        errors: AtomicU64::new(0),
        stop: AtomicBool::new(false),
    });
    let mut sessions = Sessions::new();
    for session in 0..SESSIONS {
        let writer = Client::connect(config.clone()).await?;
        let reader = Client::connect(config.clone()).await?;
        sessions.spawn(run_writer(writer, base.clone(), session, load.clone()));
        sessions.spawn(run_reader(reader, base.clone(), load.clone()));
    }
    Ok((load, sessions))
}

async fn run_writer(client: Client, base: Path, session: u64, load: Arc<FailoverLoad>) -> anyhow::Result<()> {
    let mut first_error = None;
    for index in 0_u64.. {
        if !load.is_running() {
            break;
        }
        let path = base.join(Name::new(format!("f{session}-{index}").as_bytes())?)?;
        match client.put(&path, Bytes::new(), CreateOptions::default()).await {
            Ok(_) => {
                load.changes.record_reply();
                load.created.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                load.errors.fetch_add(1, Ordering::Relaxed);
                first_error.get_or_insert(error);
            }
        }
    }
    finish_session(client, first_error).await
}

async fn run_reader(client: Client, base: Path, load: Arc<FailoverLoad>) -> anyhow::Result<()> {
    let mut first_error = None;
    while load.is_running() {
        match client.stat(&base).await {
            Ok(_) => load.reads.record_reply(),
            Err(error) => {
                load.errors.fetch_add(1, Ordering::Relaxed);
                first_error.get_or_insert(error);
            }
        }
    }
    finish_session(client, first_error).await
}

async fn finish_session(client: Client, first_error: Option<client::Error>) -> anyhow::Result<()> {
    match first_error {
        Some(error) => Err(error.into()),
        None => Ok(client.close().await?),
    }
}

/// Kills the leader, restarts it once another has been elected, and waits until it has caught up. Returns the new
/// leader.
async fn fail_over(cluster: &mut BenchProcesses, admin: &Admin) -> anyhow::Result<NodeId> {
    let (leader, members) = wait_for_leader(admin, |_| true).await?;
    let old_leader = leader.node;
    let name = format!("nn{}", old_leader.get());
    cluster.kill(&name)?;
    let (new_leader, _) =
        wait_for_leader(admin, |status| status.node != old_leader && status.term > leader.term).await?;
    cluster.start_one(&name)?;
    wait_until_caught_up(admin, members, new_leader.commit).await?;
    cluster.check()?;
    Ok(new_leader.node)
}

/// Waits for a self-reported leader that satisfies `accept`. Returns its status and the number of members.
async fn wait_for_leader(
    admin: &Admin,
    accept: impl Fn(&MemberStatus) -> bool,
) -> anyhow::Result<(MemberStatus, usize)> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let statuses = admin.status().await.into_iter().filter_map(|(_, status)| status.ok());
        let leader = statuses.filter(|status| status.leader == Some(status.node)).max_by_key(|status| status.term);
        if let Some(leader) = leader.filter(&accept) {
            let members = leader.members.len();
            return Ok((leader, members));
        }
        ensure!(Instant::now() < deadline, "no leader was elected after {RECOVERY_TIMEOUT:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until all members follow one leader and have applied the log up to `index`.
async fn wait_until_caught_up(admin: &Admin, members: usize, index: u64) -> anyhow::Result<()> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let statuses: Vec<MemberStatus> =
            admin.status().await.into_iter().filter_map(|(_, status)| status.ok()).collect();
        let leader: Option<NodeId> = statuses.first().and_then(|status| status.leader);
        let is_caught_up = |status: &MemberStatus| status.leader == leader && status.applied >= index;
        if leader.is_some() && statuses.len() == members && statuses.iter().all(is_caught_up) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(anyhow!(
                "{} of {members} members respond, and they have not caught up after {RECOVERY_TIMEOUT:?}",
                statuses.len()
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn measurement(metric: &'static str, gaps: &[Duration], errors: u64) -> anyhow::Result<Measurement> {
    let mut histogram = latencies();
    for gap in gaps {
        histogram.record(gap.as_nanos() as u64)?;
    }
    let sample = |gap: &Duration| {
        BenchSample { value: gap.as_secs_f64() * 1e3, ..BenchSample::default() }
            .with_latencies(&histogram)
            .with_extra("client_errors", errors as f64)
    };
    Ok(Measurement::new(metric, "ms", &gaps.iter().map(sample).collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_gap_includes_current_gap_until_reset() {
        let hour = 3_600_000_000_000;
        let started = Instant::now()
            .checked_sub(Duration::from_nanos(3 * hour))
            .expect("the clock can represent three hours ago");
        let tracker =
            GapTracker { origin: started, last_nanos: AtomicU64::new(hour), longest_nanos: AtomicU64::new(0) };
        assert!(tracker.longest_gap() >= Duration::from_nanos(2 * hour), "the current gap must count");
        tracker.record_reply();
        assert!(tracker.longest_gap() >= Duration::from_nanos(2 * hour), "a finished gap must be retained");
        tracker.reset();
        assert!(tracker.longest_gap() < Duration::from_nanos(hour));
    }

    #[test]
    fn measurement_reports_median_and_maximum_gap() {
        let gaps: Vec<Duration> = (1..=50).map(|gap| Duration::from_millis(gap * 10)).collect();
        let json = serde_json::to_value(measurement("meta.failover", &gaps, 0).expect("the gaps are in range"))
            .expect("the measurement serializes");
        assert_eq!((&json["unit"], &json["runs"]), (&"ms".into(), &50.into()));
        assert_eq!((&json["min"], &json["max"], &json["client_errors"]), (&10.0.into(), &500.0.into(), &0.0.into()));
        assert!(json["p50_us"].as_f64().is_some_and(|p50| (249_000.0..=251_000.0).contains(&p50)), "{json}");
        assert!(json["p99_us"].as_f64().is_some_and(|p99| (499_000.0..=501_000.0).contains(&p99)), "{json}");
    }
}
