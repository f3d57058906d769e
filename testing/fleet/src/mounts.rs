//! Simulated mounts in use, which probe the leader to renew the lease of their caches.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use nonpoison::Mutex;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

use crate::session::{SimulatedSession, phase};
use crate::site::Fleet;

/// The time over which the mounts start, and that over which their cost is measured.
const PERIOD: Duration = Duration::from_secs(10);
/// A mount never probes more often than this.
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The counters that all mounts share.
#[derive(Debug, Default, Clone, Copy)]
struct MountActivity {
    started: usize,
    /// The mounts that have probed since all have started, and thus know the final interval.
    settled: usize,
    probes: usize,
    last_interval: Duration,
}

async fn run_mount(index: usize, total: usize, leader: Endpoint, activity: &Mutex<MountActivity>) -> Result<()> {
    tokio::time::sleep(phase(index, PERIOD)).await;
    let mut session = SimulatedSession::open(leader.connect().await?).await?;
    session.watch_root().await?;
    activity.lock().started += 1;
    let mut is_settled = false;
    loop {
        let have_all_started = activity.lock().started == total;
        let interval = session.probe().await?.max(MIN_PROBE_INTERVAL);
        {
            let mut activity = activity.lock();
            activity.probes += 1;
            activity.settled += usize::from(have_all_started && !is_settled);
            activity.last_interval = interval;
        }
        is_settled = have_all_started;
        tokio::time::sleep(interval).await;
    }
}

impl Fleet {
    /// Starts the mounts, each with its own connection, and measures their probes. Their sessions are left to expire.
    pub(crate) async fn measure_probes(&mut self) -> Result<()> {
        self.measure_idle().await?;
        let leader = &self.namenodes.endpoints[self.namenodes.leader().await?.0];
        let activity = Arc::new(Mutex::new(MountActivity::default()));
        let mut mounts = JoinSet::new();
        let total = self.options.mounts;
        for index in 0..total {
            let (leader, activity, table) = (leader.clone(), activity.clone(), self.table.clone());
            mounts.spawn(async move {
                let failure = run_mount(index, total, leader, &activity).await.err();
                table.lock().violations.extend(failure.map(|error| format!("mount {index}: {error:#}")));
            });
        }
        self.wait_for_zero("mounts do not know the final interval", |_| total - activity.lock().settled).await?;
        let watch = self.begin()?;
        activity.lock().probes = 0;
        tokio::time::sleep(PERIOD).await;
        let MountActivity { probes, last_interval, .. } = *activity.lock();
        ensure!(probes > 0, "no mount has probed");
        self.record_cost("probes", probes, watch)?;
        let cpu_seconds = self.measurements["probes: CPU µs for each"] * probes as f64 / 1e6;
        self.record("probes: % of a core", 100.0 * cpu_seconds / self.measurements["probes: seconds"]);
        self.record("seconds between two probes of a mount", last_interval.as_secs_f64());
        let requested_interval = self.namenodes.metric("probe_interval_seconds").await?;
        self.record("seconds that the leader asks for", requested_interval);
        Ok(())
    }
}
