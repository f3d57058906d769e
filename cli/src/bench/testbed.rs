//! The cluster that a benchmark runs on: either the configured one or a temporary one.

use std::path::{Path as FilePath, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use client::{Client, Config, LogStatistics};
use tempfile::TempDir;
use types::{Name, Path};

use super::cost::{CostMeter, local_servers};
use super::report::BenchReporter;
use crate::serve::quickstart::{QuickstartCluster, QuickstartOptions};

/// How long the removal of deleted files may take.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);

/// The location of temporary files.
#[derive(Debug, clap::Args)]
pub(crate) struct ScratchDirArgs {
    /// Directory for temporary files, and for the temporary cluster if none is given [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl ScratchDirArgs {
    /// Creates a temporary directory, and warns if it is on tmpfs.
    pub(crate) fn create(&self, reporter: &BenchReporter) -> anyhow::Result<TempDir> {
        let parent = self.dir.clone().unwrap_or_else(std::env::temp_dir);
        let dir = tempfile::Builder::new()
            .prefix("ashlar-bench-")
            .tempdir_in(&parent)
            .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
        if is_tmpfs(dir.path())? {
            reporter.note(&format!(
                "warning: {} is held in memory: syncs cost nothing there; use --dir to name a directory on a disk",
                parent.display()
            ))?;
        }
        Ok(dir)
    }
}

fn is_tmpfs(dir: &FilePath) -> anyhow::Result<bool> {
    /// TMPFS_MAGIC, see statfs(2).
    const TMPFS: i64 = 0x0102_1994;
    Ok(rustix::fs::statfs(dir)?.f_type as i64 == TMPFS)
}

/// The number of nodes in a temporary cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BenchClusterSize {
    pub(crate) namenodes: usize,
    pub(crate) datanodes: usize,
}

/// A cluster, with a scratch directory in it and another on the local disk.
pub(crate) struct Testbed {
    config: Config,
    temporary_cluster: Option<QuickstartCluster>,
    servers: Vec<u32>,
    local: TempDir,
    base: Path,
}

impl Testbed {
    pub(crate) async fn start(
        cluster_config: Option<Config>,
        cluster_size: BenchClusterSize,
        scratch: &ScratchDirArgs,
        reporter: &BenchReporter,
    ) -> anyhow::Result<Self> {
        let local = scratch.create(reporter)?;
        let base = Path::parse(format!("/ashlar-bench-{}", std::process::id()).as_bytes())?;
        if let Some(config) = cluster_config {
            return Ok(Self { config, temporary_cluster: None, servers: local_servers(), local, base });
        }
        let dir = local.path().join("cluster");
        let cluster = QuickstartCluster::start(QuickstartOptions::for_benchmark(
            dir,
            cluster_size.namenodes,
            cluster_size.datanodes,
        ))
        .await
        .map_err(|failure| anyhow!("cannot start a cluster for the benchmark: {failure}"))?;
        Ok(Self { config: cluster.client_config(), temporary_cluster: Some(cluster), servers: Vec::new(), local, base })
    }

    /// Returns the scratch directory in the cluster.
    pub(crate) fn base(&self) -> &Path {
        &self.base
    }

    /// Returns the path of `name` in the scratch directory.
    pub(crate) fn path(&self, name: &str) -> anyhow::Result<Path> {
        Ok(self.base.join(Name::new(name.as_bytes())?)?)
    }

    /// Returns the local scratch directory, which also holds a temporary cluster.
    pub(crate) fn local(&self) -> &FilePath {
        self.local.path()
    }

    pub(crate) fn config(&self) -> Config {
        self.config.clone()
    }

    /// Returns the addresses of the namenodes.
    pub(crate) fn addresses(&self) -> &[String] {
        &self.config.namenodes
    }

    /// Returns the PIDs of the cluster's servers on this machine, excluding this process.
    pub(crate) fn servers(&self) -> &[u32] {
        &self.servers
    }

    pub(crate) async fn connect(&self) -> anyhow::Result<Client> {
        Ok(Client::connect(self.config.clone()).await?)
    }

    /// Connects a client that reads local replicas directly if `local_reads` is set, and over the network otherwise.
    pub(crate) async fn connect_to_read(&self, local_reads: bool) -> anyhow::Result<Client> {
        Ok(Client::connect(Config { local_reads, ..self.config.clone() }).await?)
    }

    /// Measures this process and every server of the cluster.
    pub(crate) fn meter(&self) -> CostMeter {
        CostMeter::start_with(&self.servers)
    }

    /// Flushes dirty pages, so that earlier writes do not slow down the next measurement.
    pub(crate) async fn flush_dirty_pages(&self) -> anyhow::Result<()> {
        Ok(tokio::task::spawn_blocking(rustix::fs::sync).await?)
    }

    /// Waits until a temporary cluster has no replicas left, which frees their page cache for the next run, as deleting
    /// a baseline's files does. Returns at once for other clusters, which keep their grace period.
    pub(crate) async fn wait_until_empty(&self, client: &Client) -> anyhow::Result<()> {
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        while self.temporary_cluster.is_some() {
            let report = client.admin().report().await?;
            if report.iter().flat_map(|datanode| &datanode.storages).all(|storage| storage.replicas == 0) {
                break;
            }
            anyhow::ensure!(Instant::now() < deadline, "deleted files were not removed within {REMOVAL_TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Runs `work` until it ends or Ctrl-C is pressed. In every case, removes the scratch files and stops a temporary
    /// cluster.
    pub(crate) async fn run_and_clean_up(
        self,
        work: impl AsyncFnOnce(&Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let result = tokio::select! {
            result = work(&self) => result,
            _ = tokio::signal::ctrl_c() => Err(super::limits::Interrupted.into()),
        };
        let cleanup_result = self.clean_up().await;
        result.and(cleanup_result)
    }

    async fn clean_up(self) -> anyhow::Result<()> {
        match self.temporary_cluster {
            Some(cluster) => {
                cluster.shutdown().await.map_err(|failure| anyhow!("cannot stop the cluster: {failure}"))?
            }
            None => {
                let client = Client::connect(self.config).await?;
                let cleanup_result = client.delete(&self.base, true).await;
                client.close().await?;
                if let Err(error) = cleanup_result
                    && error.code() != types::Code::NotFound
                {
                    return Err(error.into());
                }
            }
        }
        Ok(self.local.close()?)
    }
}

/// Returns the leader's log counters, or `None` if there is no leader.
pub(crate) async fn leader_log_statistics(client: &Client) -> Option<LogStatistics> {
    let members = client.admin().status().await;
    members
        .into_iter()
        .filter_map(|(_, status)| status.ok())
        .find(|member| member.leader == Some(member.node))
        .map(|member| member.log)
}
