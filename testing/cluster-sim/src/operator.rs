//! An operator who follows the manual, on a host that no fault affects.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::health::{Assessment, Health};
use client::{BalanceOptions, ClassStage, Client, CodeChoice, DatanodeReport, Liveness, NodeId, Service, StorageClass};
use tokio::runtime::Runtime;
use tracing::{debug, trace};

use crate::cluster::Cluster;
use crate::machine::{Ending, Machine, Role};
use crate::plan::Procedure;
use crate::servers::SCAN_INTERVAL;
use crate::workloads::WEAK_COPY;
use crate::world::{directory, path_of};

const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of each step of a procedure, after which the operator abandons it.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_TIME: Duration = Duration::from_millis(500);
const CODED_CLASS: &str = "CODED";

#[derive(Debug)]
pub(crate) struct Operator<'a> {
    cluster: &'a Cluster,
    pub(crate) runtime: Runtime,
    pub(crate) client: Client,
}

/// Repeats a check until it passes. Returns its last error after `timeout`.
pub(crate) fn wait_until<T>(timeout: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = virtual_os::now() + timeout;
    loop {
        match check() {
            Err(_) if virtual_os::now() < deadline => sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

impl<'a> Operator<'a> {
    pub(crate) fn connect(cluster: &'a Cluster) -> Result<Self> {
        let runtime = cluster.world.runtime();
        let client =
            runtime.block_on(async { tokio::time::timeout(STEP_TIMEOUT, cluster.world.connect(TIMEOUT)).await });
        Ok(Self { cluster, client: client.context("no namenode answers")?, runtime })
    }

    /// Fails unless `status` reports a healthy cluster, from a scan that began after `since`.
    pub(crate) fn check_health(&self, since: Duration) -> Result<()> {
        let assessment = self.runtime.block_on(Assessment::ask(&self.cluster.world.client_config(TIMEOUT)));
        let (health, reasons) = assessment.health();
        ensure!(health == Health::Healthy, "the cluster is {}: {}", health.word(), reasons.join("; "));
        let scan_age =
            Duration::from_millis(assessment.overview().redundancy.context("no scan has ended")?.scan_age_ms);
        ensure!(since + scan_age + SCAN_INTERVAL < virtual_os::now(), "the last scan is old");
        Ok(())
    }

    pub(crate) fn datanodes(&self) -> Result<Vec<DatanodeReport>> {
        Ok(self.runtime.block_on(self.client.admin().report())?)
    }

    /// Returns the report on the datanode that runs on a machine. One that has lost its disk has older ones too.
    fn report_on(&self, machine: &Machine) -> Result<DatanodeReport> {
        let reports = self.datanodes()?.into_iter().filter(|report| report.host == machine.host.name());
        reports.max_by_key(|report| report.node).context("the datanode is not registered")
    }

    /// Carries out a procedure, until one of its commands fails.
    pub(crate) fn follow(&self, procedure: Procedure, target: &Machine, time: Duration) {
        let (admin, token) = (self.client.admin(), virtual_os::now().as_micros() as u64);
        let result = match procedure {
            Procedure::RollingRestart => self.cluster.servers().try_for_each(|machine| self.restart(machine)),
            Procedure::Decommission => self.decommission(target, time),
            Procedure::TransferLeadership => self.runtime.block_on(admin.transfer(None)).map(drop).map_err(Into::into),
            Procedure::ErasureCode => self.runtime.block_on(self.erasure_code()),
            Procedure::Scrub => self.runtime.block_on(admin.scrub(None, token)).map(drop).map_err(Into::into),
            Procedure::Balance => {
                let options = BalanceOptions { threshold_permille: 1, ..BalanceOptions::default() };
                self.runtime.block_on(admin.balance(options, token)).map(drop).map_err(Into::into)
            }
            Procedure::Finalize => self.runtime.block_on(admin.finalize_upgrade()).map(drop).map_err(Into::into),
        };
        match result {
            Ok(()) => debug!("procedure done: {procedure:?}"),
            Err(error) => trace!(?procedure, %error, "procedure given up"),
        }
    }

    pub(crate) fn scrub(&self, machine: &Machine) -> Result<()> {
        let (node, pass) = (self.report_on(machine)?.node, virtual_os::now().as_micros() as u64);
        ensure!(
            !self.runtime.block_on(self.client.admin().scrub(Some(node), pass))?.is_empty(),
            "{node} is not running"
        );
        Ok(())
    }

    fn restart(&self, machine: &Machine) -> Result<()> {
        let (admin, config) = (self.client.admin(), self.cluster.world.client_config(TIMEOUT));
        let (namenodes, datanodes) = match machine.role {
            Role::Namenode(_) if self.cluster.namenodes.len() == 1 => return Ok(()),
            Role::Namenode(index) => (vec![NodeId::new(index as u64 + 1)], Vec::new()),
            _ => (Vec::new(), vec![self.report_on(machine)?.node]),
        };
        wait_until(STEP_TIMEOUT, || {
            let obstacles = self.runtime.block_on(async {
                Assessment::ask(&config).await.obstacles_to_stopping(&config, &namenodes, &datanodes).await
            })?;
            ensure!(obstacles.is_empty(), "not ok to stop {}: {}", machine.host.name(), obstacles.join("; "));
            Ok(())
        })?;
        for &node in &datanodes {
            self.runtime.block_on(admin.maintenance(node, Duration::from_secs(600)))?;
        }
        machine.hold(Ending::Stop);
        sleep(RESTART_TIME);
        machine.release();
        sleep(POLL_INTERVAL);
        for &node in &datanodes {
            self.runtime.block_on(admin.recommission(node))?;
        }
        let restarted = virtual_os::now();
        wait_until(STEP_TIMEOUT, || self.check_health(restarted.saturating_sub(SCAN_INTERVAL)))
    }

    /// Empties a datanode, keeps it switched off for `time`, and returns it to service.
    fn decommission(&self, machine: &Machine, time: Duration) -> Result<()> {
        let (admin, node) = (self.client.admin(), self.report_on(machine)?.node);
        self.runtime.block_on(admin.decommission(node))?;
        let result = wait_until(STEP_TIMEOUT, || {
            ensure!(self.report_on(machine)?.service == Service::Decommissioned, "the datanode is still needed");
            Ok(())
        });
        if result.is_ok() {
            machine.hold(Ending::PowerCut);
            sleep(time);
            machine.release();
        }
        self.runtime.block_on(admin.recommission(node))?;
        result
    }

    async fn erasure_code(&self) -> Result<()> {
        let stages = vec![ClassStage { age: Duration::ZERO, medium: None, code: Some(CodeChoice::Auto) }];
        let admin = self.client.admin();
        admin.define_class(&StorageClass { name: CODED_CLASS.to_owned(), stages, ignores_racks: false }).await?;
        admin.set_default_class(Some(CODED_CLASS)).await?;
        Ok(())
    }

    /// Does what the runbook asks for after faults: returns datanodes to service, removes those whose disks are gone,
    /// and acknowledges incidents. It also finishes an upgrade.
    pub(crate) fn tidy_up(&self) -> Result<()> {
        let admin = self.client.admin();
        let reports = self.datanodes()?;
        self.runtime.block_on(async {
            for report in &reports {
                let is_replaced = reports.iter().any(|other| other.host == report.host && other.node > report.node);
                match (is_replaced, report.service) {
                    (true, Service::Decommissioned) if report.liveness == Liveness::Dead => {
                        admin.forget(report.node).await?
                    }
                    (true, _) => admin.decommission(report.node).await?,
                    (false, Service::InService) => {}
                    (false, _) => admin.recommission(report.node).await?,
                }
            }
            if let Some(latest) = admin.incidents().await?.iter().map(|incident| incident.last).max() {
                admin.acknowledge(latest).await?;
            }
            if !self.cluster.world.plan.cluster.is_highest_level() {
                admin.finalize_upgrade().await?;
            }
            Ok(())
        })
    }

    /// Removes the copies that are not meant to survive a lost disk, and that their programs have left behind.
    pub(crate) async fn remove_weak_copies(&self) -> Result<()> {
        for entry in self.client.list_page(directory(), b"").await?.0 {
            if entry.name.to_string().starts_with(WEAK_COPY) {
                self.client.remove_file(path_of(&entry.name)).await?;
            }
        }
        Ok(())
    }

    /// Removes all files, snapshots and uploads.
    pub(crate) async fn remove_all(&self) -> Result<()> {
        for snapshot in self.client.snapshots(directory()).await?.into_iter().flat_map(|directory| directory.snapshots)
        {
            self.client.delete_snapshot(directory(), &snapshot.name).await?;
        }
        for entry in self.client.list_page(directory(), b"").await?.0 {
            self.client.remove_file(path_of(&entry.name)).await?;
        }
        ensure!(self.client.list_page(directory(), b"").await?.0.is_empty(), "files remain");
        let objects = self.client.objects();
        for bucket in objects.buckets().await? {
            objects.delete_bucket(&bucket.name).await?;
        }
        Ok(())
    }

    /// Verifies every replica. Returns the hosts of each block, and fails if a replica is bad or an invariant is broken.
    pub(crate) async fn verify(&self) -> Result<Vec<Vec<String>>> {
        let mut check = self.client.admin().fsck(&directory(), true, true).await?;
        let mut hosts = Vec::new();
        while let Some((findings, _)) = check.next().await? {
            for finding in findings {
                let path = String::from_utf8_lossy(&finding.path);
                let client::Found::Block(block) = &finding.what else { anyhow::bail!("{path}: {:?}", finding.what) };
                ensure!(block.found_bad.is_empty() && block.unverified.is_empty(), "{path}: {block:?}");
                hosts.push(block.replicas.iter().map(|replica| replica.host.clone()).collect());
            }
        }
        Ok(hosts)
    }
}
