//! The namenodes, datanodes and sessions of one run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use nonpoison::Mutex;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use test_ports::ReservedPort;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;
use types::BlockId;

use crate::datanode::{DatanodeModel, SimulatedDatanode};
use crate::namenodes::NamenodeGroup;
use crate::options::FleetOptions;
use crate::session::{self, SimulatedSession};
use crate::stored_state;
use crate::table::{BLOCK_LENGTH, FleetActivity, PARITY, REPLICAS, ReplicaTable};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time over which the idle cost of the namenodes is measured.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// The number of concurrent writers. Each fills one directory.
const WRITERS: usize = 10;
/// Up to this number of blocks, the leader reads all of them after every failure.
const SMALL_CLUSTER: usize = 10_000;
const DATA_COLUMNS: usize = 6;
const SESSIONS_PER_CONNECTION: usize = 10;

/// The results of a scenario, by their names.
pub type Measurements = BTreeMap<String, f64>;

/// A running site. Dropping it stops the namenodes and removes their state.
#[derive(Debug)]
pub struct Fleet {
    tasks: JoinSet<()>,
    pub(crate) options: FleetOptions,
    pub(crate) namenodes: NamenodeGroup,
    pub(crate) table: Arc<Mutex<ReplicaTable>>,
    pub(crate) random: ChaCha8Rng,
    pub(crate) measurements: Measurements,
    /// The blocks in /data/0.
    pub(crate) removable: BTreeSet<BlockId>,
    /// The share of a core that the namenodes use without work.
    idle_share: f64,
    model: DatanodeModel,
    _port: ReservedPort,
}

/// The start of some work, by the clock and by the processor time of the namenodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stopwatch(pub(crate) Instant, f64);

impl Fleet {
    /// Starts the namenodes and the datanodes.
    pub async fn start(options: FleetOptions) -> Result<Self> {
        ensure!(
            options.volumes > 0 && options.rack > 0 && options.heartbeat > 0,
            "volumes, rack and heartbeat must not be zero"
        );
        ensure!(
            options.datanodes >= 3 * options.rack && options.blocks >= 1000,
            "a fleet needs three racks and 1,000 blocks"
        );
        let files = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
        let port = ReservedPort::new()?;
        let namenodes = NamenodeGroup::start(&options)?;
        let version = String::from_utf8(namenodes.command("--version").await?.stdout)?;
        let replicas = (options.blocks + options.old_blocks + options.coded_blocks) * REPLICAS
            / (options.datanodes * options.volumes);
        let model = DatanodeModel {
            cluster: Vec::new(),
            version: version.split_whitespace().take(2).collect::<Vec<_>>().join("-"),
            port: port.address.port(),
            capacity: (replicas as u64 * 3 + 30) * BLOCK_LENGTH,
            heartbeat: Duration::from_secs(options.heartbeat),
            speedup: options.speedup,
        };
        let table =
            ReplicaTable { volumes_per_node: options.volumes, nodes_per_rack: options.rack, ..ReplicaTable::default() };
        let mut fleet = Self {
            tasks: JoinSet::new(),
            namenodes,
            table: Arc::new(Mutex::new(table)),
            random: ChaCha8Rng::seed_from_u64(options.seed),
            measurements: Measurements::new(),
            removable: BTreeSet::new(),
            idle_share: 0.0,
            model,
            options,
            _port: port,
        };
        fleet.model.cluster = fleet.until(async || fleet.namenodes.leader().await).await?.1.cluster;
        if fleet.options.formatted_by.is_some() {
            // The first change waits until the cluster is formatted.
            fleet.command("fs mkdir /data").await?;
            fleet.namenodes.replace_program(&fleet.options.program)?;
            fleet.until(async || fleet.namenodes.leader().await).await?;
        }
        let started = Instant::now();
        fleet.add_datanodes(fleet.options.datanodes).await?;
        fleet.record("seconds to register all datanodes", started.elapsed().as_secs_f64());
        if fleet.options.old_blocks > 0 {
            fleet.add_old_blocks().await?;
        }
        Ok(fleet)
    }

    async fn add_old_blocks(&mut self) -> Result<()> {
        ensure!(self.options.rack > 1, "old blocks need two datanodes in a rack");
        // The lock of the table suspends the datanodes.
        self.namenodes.change_state(|directory| {
            stored_state::generate(directory, self.options.old_blocks, &mut self.table.lock(), &mut self.random)
        })?;
        self.wait_for_startup().await
    }

    /// Waits until namenodes that have just started have counted all datanodes and blocks.
    pub(crate) async fn wait_for_startup(&mut self) -> Result<()> {
        let started = Instant::now();
        let running = self.table.lock().nodes.iter().filter(|node| !node.is_down).count();
        self.wait_for_status("all datanodes", |status| status.datanodes_alive as usize == running).await?;
        self.record("seconds to all datanodes", started.elapsed().as_secs_f64());
        self.wait_for_status("a complete audit", |status| {
            status.redundancy.as_ref().is_some_and(|counts| counts.scanned_blocks > 0)
        })
        .await?;
        self.record("seconds to the first audit", started.elapsed().as_secs_f64());
        Ok(())
    }

    pub(crate) async fn add_datanodes(&mut self, count: usize) -> Result<()> {
        let first = self.table.lock().nodes.len();
        self.table.lock().nodes.resize_with(first + count, Default::default);
        self.table.lock().volumes.resize_with((first + count) * self.options.volumes, Default::default);
        for index in first..first + count {
            let table = self.table.clone();
            let datanode = SimulatedDatanode::new(index, self.model.clone(), table.clone(), &self.namenodes.endpoints);
            self.tasks.spawn(async move {
                let failure = datanode.run().await.err();
                table.lock().violations.extend(failure.map(|error| format!("{error:#}")));
            });
        }
        self.wait_for_zero("datanodes are not registered", |table| {
            table.nodes.iter().filter(|node| node.id == 0).count()
        })
        .await
    }

    /// Writes the blocks, waits until the stripes are coded, and starts the sessions.
    pub async fn fill(&mut self) -> Result<Measurements> {
        let FleetOptions { blocks, coded_blocks, sessions, .. } = self.options;
        if coded_blocks > 0 {
            self.command(&format!("admin class set CODED any:{DATA_COLUMNS}+{PARITY}")).await?;
            self.command("fs mkdir /coded").await?;
            self.command("admin policy set class CODED --path /coded").await?;
            let started = Instant::now();
            let coded = self.write("/coded", coded_blocks).await?.concat();
            // The last blocks may not fill a stripe.
            self.wait_for_zero("stripes are not coded", |table| {
                (coded_blocks / DATA_COLUMNS).saturating_sub(table.stripes.len() + 2)
            })
            .await?;
            self.wait_until_settled(coded.into_iter().collect()).await?;
            self.record("seconds to code the stripes", started.elapsed().as_secs_f64());
        }
        self.measure_idle().await?;
        let searches = self.namenodes.metric("placement_searches").await?;
        let watch = self.begin()?;
        self.removable = self.write("/data", blocks).await?.swap_remove(0).into_iter().collect();
        self.wait_for_zero("changes are unreported", |table| {
            table.volumes.iter().map(|volume| volume.deltas.len()).sum()
        })
        .await?;
        self.record_cost("new blocks", blocks, watch)?;
        self.record(
            "placements that ranked all volumes",
            self.namenodes.metric("placement_searches").await? - searches,
        );
        for first in (0..sessions).step_by(SESSIONS_PER_CONNECTION) {
            let channels: Vec<_> = self.namenodes.endpoints.iter().map(Endpoint::connect_lazy).collect();
            for index in first..sessions.min(first + SESSIONS_PER_CONNECTION) {
                self.tasks.spawn(session::keep_busy(index, channels.clone(), self.table.clone()));
            }
        }
        // A scenario should not share the leader with the audit that growth beyond a small cluster has started.
        let is_audited =
            |counts: &proto::v1::Redundancy| blocks <= SMALL_CLUSTER || counts.scanned_blocks > SMALL_CLUSTER as u64;
        self.wait_for_status("an audit", |status| status.redundancy.as_ref().is_some_and(is_audited)).await?;
        self.wait_for_status("all sessions", |status| status.sessions >= sessions as u64).await?;
        self.finish().await
    }

    /// Returns the blocks of each writer.
    async fn write(&self, directory: &str, blocks: usize) -> Result<Vec<Vec<BlockId>>> {
        let endpoint = &self.namenodes.endpoints[self.namenodes.leader().await?.0];
        let per_file = usize::from(self.options.file_blocks);
        let write = async |writer: usize| {
            let mut session = SimulatedSession::open(endpoint.connect().await?).await?;
            let mut written = Vec::new();
            for file in (writer..blocks.div_ceil(per_file)).step_by(WRITERS) {
                let count = per_file.min(blocks - file * per_file);
                written.extend(session.put(&format!("{directory}/{writer}/{file}"), count, &self.table).await?);
            }
            Ok(written)
        };
        try_join_all((0..WRITERS).map(&write)).await
    }

    /// Runs `ashlar`, which must succeed, and returns its output. The arguments must not contain spaces.
    pub async fn command(&self, arguments: &str) -> Result<String> {
        let output = self.namenodes.command(arguments).await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "ashlar {arguments}: {text}");
        Ok(text)
    }

    /// Polls until a check succeeds. Fails with its last error after the timeout, and at once after a violation.
    pub(crate) async fn until<T>(&self, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + Duration::from_secs(self.options.timeout);
        loop {
            let violation = self.table.lock().violations.first().cloned();
            ensure!(violation.is_none(), "violation: {}", violation.unwrap_or_default());
            let started = Instant::now();
            match check().await {
                Err(_) if started < deadline => tokio::time::sleep(POLL_INTERVAL.max(started.elapsed() * 4)).await,
                result => return result,
            }
        }
    }

    pub(crate) async fn wait_for_zero(
        &self,
        description: &str,
        mut count: impl FnMut(&ReplicaTable) -> usize,
    ) -> Result<()> {
        let check = async || {
            let remaining = count(&self.table.lock());
            ensure!(remaining == 0, "{remaining} {description}");
            Ok(())
        };
        self.until(check).await
    }

    pub(crate) async fn wait_for_status(
        &self,
        description: &str,
        condition: impl Fn(&proto::v1::StatusReply) -> bool,
    ) -> Result<()> {
        let check = async || {
            let (_, status) = self.namenodes.leader().await?;
            ensure!(condition(&status), "the leader does not report {description}: {status:?}");
            Ok(())
        };
        self.until(check).await
    }

    pub(crate) async fn wait_until_settled(&self, mut blocks: BTreeSet<BlockId>) -> Result<()> {
        let unsettled = |table: &ReplicaTable| {
            while blocks.first().is_some_and(|block| table.is_settled(*block)) {
                blocks.pop_first();
            }
            blocks.len()
        };
        self.wait_for_zero("blocks or fewer have too few or too many replicas", unsettled).await
    }

    pub(crate) async fn measure_idle(&mut self) -> Result<()> {
        // Use the lower of two measurements, because the first may include the end of earlier work.
        self.idle_share = f64::MAX;
        for _ in 0..2 {
            let Stopwatch(started, cpu) = self.begin()?;
            tokio::time::sleep(IDLE_TIME).await;
            self.idle_share =
                self.idle_share.min((self.namenodes.cpu_seconds()? - cpu) / started.elapsed().as_secs_f64());
        }
        self.record("idle: % of a core", 100.0 * self.idle_share);
        Ok(())
    }

    pub(crate) fn begin(&self) -> Result<Stopwatch> {
        self.table.lock().activity = FleetActivity::default();
        Ok(Stopwatch(Instant::now(), self.namenodes.cpu_seconds()?))
    }

    pub(crate) fn record(&mut self, name: impl Into<String>, value: f64) {
        self.measurements.insert(name.into(), value);
    }

    /// Records the number of some items, their duration, and the processor time of the namenodes for each, beyond their idle cost.
    pub(crate) fn record_cost(&mut self, items: &str, count: usize, Stopwatch(started, cpu): Stopwatch) -> Result<()> {
        let seconds = started.elapsed().as_secs_f64();
        let cpu = self.namenodes.cpu_seconds()? - cpu - self.idle_share * seconds;
        self.record(items, count as f64);
        self.record(format!("{items}: seconds"), seconds);
        self.record(format!("{items}: CPU µs for each"), 1e6 * cpu / count.max(1) as f64);
        Ok(())
    }

    /// Records the upper bound of the histogram's bucket that has the longest round since the leader started.
    async fn record_longest_round(&mut self) -> Result<()> {
        let buckets = self.until(async || self.namenodes.metrics("round_duration_seconds_bucket{le=\"").await).await?;
        for lane in ["bulk", "urgent"] {
            let bounds = buckets.iter().filter(|(labels, _)| labels.contains(lane));
            let bounds: Vec<(f64, f64)> =
                bounds.filter_map(|(labels, count)| Some((labels.split('"').next()?.parse().ok()?, *count))).collect();
            let all = bounds.iter().map(|(_, count)| *count).fold(0.0, f64::max);
            for (name, share) in [("99th percentile", 0.99), ("longest", 1.0)] {
                let bound =
                    bounds.iter().filter(|(_, count)| *count >= all * share).map(|(bound, _)| *bound).reduce(f64::min);
                self.measurements.extend(bound.map(|bound| (format!("{lane} round: {name} below ms"), 1e3 * bound)));
            }
        }
        Ok(())
    }

    /// Consults the oracle, and returns the measurements.
    pub(crate) async fn finish(&mut self) -> Result<Measurements> {
        let mut heartbeats = std::mem::take(&mut self.table.lock().activity.heartbeats);
        heartbeats.sort_unstable();
        if let Some(slow) = heartbeats.get(heartbeats.len() * 99 / 100) {
            self.record("heartbeat: 99th percentile in ms", 1e3 * slow.as_secs_f64());
        }
        let [operations, failures] = std::mem::take(&mut self.table.lock().operations);
        self.record("sessions: operations", operations as f64);
        self.record("sessions: failures", failures as f64);
        self.record_longest_round().await?;
        self.record("peak memory: MiB", self.namenodes.peak_memory()?);
        self.record("state on disk: MiB", self.namenodes.state_size()?);
        self.until(async || self.table.lock().check_placement()).await?;
        Ok(std::mem::take(&mut self.measurements))
    }
}
