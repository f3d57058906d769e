//! A released cluster is upgraded, rolled back, upgraded again and finalized with the commands of
//! `docs/operations/upgrade.md`, under load from clients of both versions.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::http::get;
use integration_tests::{ClusterOptions, Release, TestCluster, binary, host_address, manual, until};
use proto::v1::StatusRequest;
use proto::v1::admin_client::AdminClient;
use tonic::transport::Endpoint;

use crate::load::UpgradeLoad;
use crate::rows;

const NAMENODES: [&str; 3] = ["nn1", "nn2", "nn3"];

/// Returns the commands of one section of `upgrade.md`.
fn commands(section: &str) -> Result<Vec<String>> {
    manual::commands("upgrade.md", section, &[])
}

/// One rolling change of a cluster to `program`, under load.
struct Upgrade<'a> {
    cluster: &'a mut TestCluster,
    /// The RPC address of each namenode.
    addresses: &'a [(&'a str, String)],
    load: &'a mut UpgradeLoad,
    program: &'a Path,
    /// The release that created the cluster.
    release: Release,
}

impl Upgrade<'_> {
    /// Restarts every node with the program as documented, beginning with nn1 as the leader.
    async fn run(&mut self, inject_faults: bool) -> Result<()> {
        self.cluster.lead("nn1").await?;
        for command in commands("Namenodes")? {
            self.run_step(&command).await?;
            if !inject_faults {
                continue;
            }
            // Each version must be able to install a Raft snapshot of the other.
            match command.as_str() {
                "systemctl restart ashlar-namenode@nn2" => self.install_snapshot("nn2").await?,
                "systemctl restart ashlar-namenode@nn3" => {
                    self.crash("nn1").await?;
                    self.cluster.lead("nn1").await?;
                }
                "ashlar admin raft transfer 2" => self.install_snapshot("nn1").await?,
                _ => {}
            }
        }
        // A leader that is back at 0.2.0 or later succeeds, because the cluster has its highest level.
        if self.program == binary() || self.release == Release::V0_1 {
            let output = shell(self.cluster, binary(), "ashlar admin upgrade finalize")?;
            ensure!(!output.status.success(), "finalized while nodes run the old program");
        }
        let datanodes = commands("Datanodes")?;
        for name in ["dn1", "dn2", "dn3"] {
            for command in &datanodes {
                self.run_step(&command.replace("dn1", name)).await?;
            }
            if inject_faults && name == "dn1" {
                self.crash("dn2").await?;
            }
        }
        for command in commands("Gateways and clients")? {
            self.run_step(&command).await?;
        }
        Ok(())
    }

    async fn run_step(&mut self, command: &str) -> Result<()> {
        match command.strip_prefix("systemctl restart ashlar-") {
            Some(unit) => {
                let name = unit.rsplit('@').next().unwrap_or(unit);
                self.cluster.stop(name).await?;
                self.cluster.install(name, self.program);
                self.cluster.spawn(name)?;
            }
            // The documented commands run with this version, even for a rollback.
            None => run_ok(self.cluster, binary(), command)?,
        }
        self.load.progress().await.with_context(|| format!("after: {command}"))
    }

    /// Kills a node, and restarts it with the same binary.
    async fn crash(&mut self, name: &str) -> Result<()> {
        self.cluster.kill(name)?;
        self.load.progress().await.with_context(|| format!("without {name}"))?;
        self.cluster.spawn(name)?;
        self.cluster.until_healthy().await
    }

    /// Appends more to the Raft log than is retained for an absent member. The log's size is tracked in steps of 64
    /// KiB.
    async fn fill_log(&self) -> Result<()> {
        let client = self.cluster.client().await?;
        let path = types::Path::parse(b"/inline")?;
        for _ in 0..20 {
            let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
            client.put(&path, vec![7; 16_000].into(), options).await?;
        }
        Ok(client.close().await?)
    }

    /// Stops a namenode until the others have truncated the entries that it lacks, so that it must install a Raft
    /// snapshot.
    async fn install_snapshot(&mut self, name: &str) -> Result<()> {
        let web = self.cluster.web_address(name)?;
        let peers: Vec<_> =
            self.addresses.iter().filter_map(|(peer, address)| (*peer != name).then_some(address)).collect();
        self.cluster.stop(name).await?;
        let mut last_index = 0;
        for peer in &peers {
            last_index = last_index.max(*log_range(peer).await?.end());
        }
        for peer in &peers {
            // A leader that has served a snapshot keeps its log until that snapshot expires.
            until(&format!("{peer} has cut its log beyond {last_index}"), async || {
                self.fill_log().await?;
                // The command fails because one member is down.
                self.cluster.ashlar_raw(&["admin", "raft", "snapshot"]);
                Ok(*log_range(peer).await?.start() > last_index + 1)
            })
            .await?;
        }
        self.load.progress().await?;
        self.cluster.spawn(name)?;
        let is_installed = async || Ok(metric(web, "installed_snapshots_total").await? > 0);
        until(&format!("{name} has installed a snapshot"), is_installed).await?;
        let target_index = *log_range(peers[0]).await?.end();
        until(&format!("{name} has caught up"), async || Ok(metric(web, "applied_index").await? >= target_index))
            .await?;
        self.cluster.until_healthy().await
    }
}

/// Returns the indexes in the log of the namenode at an RPC address.
async fn log_range(address: &str) -> Result<RangeInclusive<u64>> {
    let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
    let status = AdminClient::new(channel).status(StatusRequest {}).await?.into_inner();
    Ok(status.first_index..=status.last_index)
}

/// Returns the value of a namenode's metric, or 0 while it is unreachable.
async fn metric(web: SocketAddr, name: &str) -> Result<u64> {
    let Ok(response) = get(web, "/metrics", &[]).await else { return Ok(0) };
    let text = response.text();
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("ashlar_namenode_{name} ")));
    Ok(line.with_context(|| format!("no metric {name}"))?.parse()?)
}

/// Runs a documented command in a shell in which `ashlar` is `program`.
fn shell(cluster: &TestCluster, program: &Path, line: &str) -> Result<Output> {
    let directory = program.parent().context("the binary has no parent directory")?;
    let path = format!("{}:{}", directory.display(), std::env::var("PATH")?);
    let config = cluster.root().join("client.toml");
    let mut command = Command::new("timeout");
    Ok(command.args(["90", "sh", "-c", line]).env("PATH", path).env("ASHLAR_CONFIG", config).output()?)
}

fn run_ok(cluster: &TestCluster, program: &Path, line: &str) -> Result<()> {
    let output = shell(cluster, program, line)?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    ensure!(output.status.success(), "{line}\n{}{}", text(&output.stdout), text(&output.stderr));
    Ok(())
}

/// Checks that a namenode of the release cannot start in a finalized cluster, and does not damage its directory.
async fn check_old_program_refused(cluster: &mut TestCluster, old: &Path) -> Result<()> {
    cluster.stop("nn3").await?;
    ensure!(cluster.spawn_with("nn3", old, &[]).is_err(), "the old program reads the state of a finalized cluster");
    cluster.wait_for_crash("nn3").await?;
    cluster.spawn("nn3")?;
    cluster.until_healthy().await
}

async fn upgrade_and_roll_back(release: Release, host: usize) -> Result<()> {
    let old = &*release.binary()?;
    let new = binary();
    let options = ClusterOptions { program: Some(old.to_owned()), ..ClusterOptions::default() };
    // Retain so little of the log that even a short absence requires a Raft snapshot.
    let options = options
        .fast_repair()
        .with("ASHLAR_NAMENODE__LOG_KEEP", "4KiB")
        .with("ASHLAR_NAMENODE__FLUSH_INTERVAL", "200ms");
    let gateway = format!("s3.listen={}:9000", host_address(host));
    let mut cluster = TestCluster::start(options.set("s3", gateway)).await?;
    cluster.spawn("s3")?;
    for command in commands("Before")? {
        // `doctor` reports a blocked connection until the first heartbeat of each datanode has reached each namenode.
        until(&command, async || Ok(shell(&cluster, old, &command)?.status.success())).await?;
    }
    let addresses = NAMENODES.iter().map(|name| Ok((*name, cluster.address(name)?))).collect::<Result<Vec<_>>>()?;
    let mut load = UpgradeLoad::start(&cluster, old, new).await?;
    for (program, inject_faults) in [(new, true), (old, true), (new, false)] {
        Upgrade { cluster: &mut cluster, addresses: &addresses, load: &mut load, program, release }
            .run(inject_faults)
            .await?;
    }
    for command in commands("Finish")? {
        run_ok(&cluster, new, &command)?;
    }
    until("the leader has indexed the old replicas", async || {
        Ok(metric(cluster.web_address("nn1")?, "replica_index_complete").await? == 1)
    })
    .await?;
    check_old_program_refused(&mut cluster, old).await?;
    load.progress().await.context("clients of both versions with a finalized cluster")?;
    load.finish(&cluster).await?;
    rows::check_equal_on_all_namenodes(&mut cluster, &NAMENODES).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_and_rollback_disturb_no_client_beside_release() -> Result<()> {
    upgrade_and_roll_back(Release::under_test()?, 110).await
}

/// Only an upgrade from below level 4 builds the replica index under load.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_and_rollback_disturb_no_client_beside_0_3() -> Result<()> {
    upgrade_and_roll_back(Release::V0_3, 144).await
}
