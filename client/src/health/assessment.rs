//! Collects the state of a cluster from which its findings are derived.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use proto::v1;
use types::storage_class::StorageClass;
use types::{Code, NodeId, Rejection, StorageId};

use super::{Answer, Facts, Overview, Space, leader_first};
use crate::admin::Admin;
use crate::admin::activity::UserActivity;
use crate::admin::examine::{BrokenLink, Examined};
use crate::admin::incidents::Incident;
use crate::admin::jobs::BackgroundTask;
use crate::admin::namenodes::{NamenodeDetails, StopNotice};
use crate::admin::network::NetworkReport;
use crate::admin::protection::ProtectionSummary;
use crate::admin::report::DetailedReport;
use crate::admin::report::{Absence, Duplicate};
use crate::admin::sign_on::SignOnStatus;
use crate::admin::space::RemovedSpace;
use crate::admin::status::MemberCondition;
use crate::admin::stripes::StripeSummary;
use crate::admin::volumes::VolumeDetails;
use crate::admin::writable::Writable;
use crate::client::Client;
use crate::model::attributes::Defaults;
use crate::model::config::Config;
use crate::model::error::Error;
use crate::model::notification::SubscriptionStatus;
use crate::model::snapshot::SnapshotSummary;
use crate::snapshot_copy::restore::InterruptedRestore;

/// The timeout of the requests for details. Some need the leader, which may be slow or absent.
pub(super) const DETAILS_TIMEOUT: Duration = Duration::from_secs(3);

/// The source of the namenode addresses, named in findings that recommend correcting them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AddressOrigin {
    /// The addresses come from a configuration whose file is not known.
    #[default]
    Configuration,
    /// The addresses come from this configuration file.
    File(PathBuf),
    /// The addresses come from `--cluster` or `ASHLAR_CLUSTER`.
    CommandLine,
}

impl fmt::Display for AddressOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Configuration => f.write_str("the configuration"),
            Self::File(path) => path.display().fmt(f),
            Self::CommandLine => f.write_str("--cluster (or ASHLAR_CLUSTER)"),
        }
    }
}

/// The [`Facts`] of a cluster, with the additional details that newer versions report.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Assessment {
    /// The basic facts.
    pub facts: Facts,
    /// The details of the namenodes that report them, keyed by address.
    pub namenodes: BTreeMap<String, NamenodeDetails>,
    /// The volumes of all datanodes.
    pub volumes: Vec<VolumeDetails>,
    /// The processes that claim the identity of another datanode.
    pub duplicates: Vec<Duplicate>,
    /// The configured addresses that belong to no member and do not respond.
    pub strangers: Vec<Answer>,
    /// The cluster's defaults, if a leader reported them.
    pub defaults: Option<Defaults>,
    /// The space that removed files occupy, if a leader reported it.
    pub removed: Option<RemovedSpace>,
    /// The space available to files with the default replication; `None` without a leader.
    pub writable: Option<Writable>,
    /// The snapshots, if a leader reported them.
    pub snapshots: Option<SnapshotSummary>,
    /// The state of erasure coding, if the leader has completed a scan and reports it.
    pub stripes: Option<StripeSummary>,
    /// The subscriptions of targets to buckets, the longest lag first. A leader reports them to the superuser.
    pub subscriptions: Option<Vec<SubscriptionStatus>>,
    /// The source of the namenode addresses.
    pub origin: AddressOrigin,
    pub(super) protection: ProtectionSummary,
    pub(super) conditions: BTreeMap<NodeId, MemberCondition>,
    /// The index in `volumes` of each storage id.
    pub(super) volume_positions: BTreeMap<StorageId, usize>,
    pub(super) absences: BTreeMap<NodeId, Absence>,
    pub(super) busy_times: BTreeMap<NodeId, Duration>,
    pub(super) tasks: Vec<BackgroundTask>,
    /// The storage classes. They are fetched only if some blocks are misplaced or waiting to be coded.
    pub(super) classes: Vec<StorageClass>,
    /// The reason why a leader that supports snapshots did not report them.
    pub(super) snapshot_error: Option<String>,
    pub(super) sign_on: SignOnStatus,
    // The remaining fields are available only to the superuser.
    pub(super) examined: BTreeMap<String, Examined>,
    pub(super) network: BTreeMap<String, NetworkReport>,
    pub(super) links: Vec<BrokenLink>,
    pub(super) incidents: Vec<Incident>,
    pub(super) stuck_locks: Vec<v1::StuckLocks>,
    pub(super) open_files: Vec<v1::DegradedOpenFile>,
    /// The directories of Hadoop's trash that have a time to live.
    pub(super) expiring_trash: Vec<Vec<u8>>,
    /// The users who keep the leader busy.
    pub(super) saturating_users: Vec<UserActivity>,
    /// The reason why each host was refused, keyed by IP address.
    pub(super) refused_hosts: BTreeMap<String, String>,
    /// The restores that [`Self::probe`] has found unfinished.
    pub(super) interrupted_restores: Vec<InterruptedRestore>,
    /// The buckets whose import [`Self::probe`] has found unfinished.
    pub(super) unfinished_imports: Vec<String>,
    /// The errors of [`Self::probe`].
    pub(super) failed_writes: BTreeMap<NodeId, Rejection>,
}

impl From<Facts> for Assessment {
    fn from(facts: Facts) -> Self {
        Self {
            facts,
            namenodes: BTreeMap::new(),
            volumes: Vec::new(),
            duplicates: Vec::new(),
            strangers: Vec::new(),
            defaults: None,
            removed: None,
            writable: None,
            snapshots: None,
            stripes: None,
            subscriptions: None,
            origin: AddressOrigin::default(),
            protection: ProtectionSummary::default(),
            conditions: BTreeMap::new(),
            volume_positions: BTreeMap::new(),
            absences: BTreeMap::new(),
            busy_times: BTreeMap::new(),
            tasks: Vec::new(),
            classes: Vec::new(),
            snapshot_error: None,
            sign_on: SignOnStatus::default(),
            examined: BTreeMap::new(),
            network: BTreeMap::new(),
            links: Vec::new(),
            incidents: Vec::new(),
            stuck_locks: Vec::new(),
            open_files: Vec::new(),
            expiring_trash: Vec::new(),
            saturating_users: Vec::new(),
            refused_hosts: BTreeMap::new(),
            interrupted_restores: Vec::new(),
            unfinished_imports: Vec::new(),
            failed_writes: BTreeMap::new(),
        }
    }
}

impl Assessment {
    /// Queries all namenodes. Failures become findings.
    pub async fn ask(config: &Config) -> Self {
        let mut cluster = Self::ask_namenodes(config).await;
        let config = Config { op_timeout: config.op_timeout.min(DETAILS_TIMEOUT), ..cluster.responding(config) };
        let admin = Admin::unconnected(&config);
        let leader = cluster.facts.leader_address();
        let (details, examinations, network, report, tasks, limits, classes, sign_on) = tokio::join!(
            admin.describe(),
            admin.examinations(),
            admin.network_reports(true),
            admin.report_with_details(),
            async { if leader.is_some() { admin.background_tasks().await.ok() } else { None } },
            async { if leader.is_some() { Some(fetch_limits(&config).await) } else { None } },
            fetch_classes(&admin, cluster.stripes.as_ref()),
            async { admin.sign_on_status(leader.as_ref()?).await.ok() },
        );
        cluster.sign_on = sign_on.unwrap_or_default();
        cluster.classes = classes;
        cluster.namenodes = successes(details);
        cluster.network = successes(network);
        cluster.tasks = tasks.map(|(_, tasks)| tasks).unwrap_or_default();
        for (address, examination) in successes(examinations) {
            if leader.as_ref() == Some(&address) {
                cluster.links = examination.links;
                cluster.incidents = examination.incidents;
                cluster.stuck_locks = examination.stuck_locks;
                cluster.open_files = examination.open_files;
                cluster.expiring_trash = examination.expiring_trash;
                cluster.saturating_users = examination.saturating_users;
                cluster.subscriptions.insert(examination.subscriptions).sort_by_key(|status| Reverse(status.lag_ms));
                cluster.refused_hosts = examination.refused_hosts;
            }
            cluster.examined.insert(address, examination.examined);
        }
        match report {
            Ok(DetailedReport { datanodes, volumes, duplicates, absences, busy_times, removed }) => {
                cluster.facts.datanodes = Ok(datanodes);
                cluster.removed = removed;
                cluster.volume_positions =
                    volumes.iter().zip(0..).filter_map(|(volume, index)| Some((volume.storage?, index))).collect();
                cluster.volumes = volumes;
                cluster.duplicates = duplicates;
                cluster.absences = absences;
                cluster.busy_times = busy_times;
            }
            Err(fault) => {
                cluster.facts.datanodes = Err(Error::new("get the report on", "the datanodes", fault).brief())
            }
        }
        if let Some(limits) = limits {
            let snapshots = limits.and_then(|(defaults, writable, snapshots)| {
                cluster.facts.replication = Some(defaults.replication);
                cluster.defaults = Some(defaults);
                cluster.writable = writable;
                snapshots
            });
            cluster.record_snapshots(snapshots);
        }
        cluster
    }

    pub(super) fn record_snapshots(&mut self, result: Result<SnapshotSummary, Error>) {
        match result {
            Ok(summary) => self.snapshots = Some(summary),
            // Namenodes before version 0.3.0 have no snapshots.
            Err(error) if error.code() == Code::NotSupported => self.snapshots = Some(SnapshotSummary::default()),
            Err(error) => self.snapshot_error = Some(error.brief()),
        }
    }

    /// Returns the configuration with the namenodes that have answered, the leader first.
    pub fn responding(&self, config: &Config) -> Config {
        let namenodes = self.facts.namenodes.iter().filter(|namenode| namenode.status.is_ok());
        let config =
            Config { namenodes: namenodes.map(|namenode| namenode.address.clone()).collect(), ..config.clone() };
        leader_first(&config, self.facts.leader_address())
    }

    /// Returns the newest stop notice that other members have received from the member at `address`.
    pub fn stop_notice(&self, address: &str) -> Option<&StopNotice> {
        let member = self.facts.state()?.members.iter().find(|member| member.address == address)?;
        let notices = self.namenodes.values().flat_map(|details| &details.stopped);
        notices.filter(|notice| notice.node == member.node).min_by_key(|notice| notice.age)
    }

    /// Returns a summary of the cluster.
    pub fn overview(&self) -> Overview {
        let (health, reasons) = self.health();
        let space = self
            .facts
            .datanodes
            .as_ref()
            .ok()
            .map(|datanodes| Space::sum(datanodes, |volume| self.details(volume)?.disk));
        Overview { health, reasons, space, ..Overview::of(&self.facts) }
    }
}

pub(super) fn successes<T>(results: Vec<(String, Result<T, Error>)>) -> BTreeMap<String, T> {
    results.into_iter().filter_map(|(address, result)| Some((address, result.ok()?))).collect()
}

async fn fetch_classes(admin: &Admin, stripes: Option<&StripeSummary>) -> Vec<StorageClass> {
    if stripes.is_none_or(|summary| summary.misplaced_bytes == 0 && summary.waiting.is_empty()) {
        return Vec::new();
    }
    let reply =
        admin.call_leader_first(|mut member| async move { member.classes(v1::ClassesRequest::default()).await });
    let states = reply.await.map(|reply| reply.into_inner().classes).unwrap_or_default();
    states.into_iter().filter_map(|state| state.class?.try_into().ok()).collect()
}

async fn fetch_limits(config: &Config) -> Result<(Defaults, Option<Writable>, Result<SnapshotSummary, Error>), Error> {
    let client = Client::connect(config.clone()).await?;
    let admin = client.admin();
    let (writable, snapshots) = tokio::join!(admin.writable(None), client.snapshot_summary());
    let limits = (client.defaults().clone(), writable.ok(), snapshots);
    if let Err(error) = client.close().await {
        tracing::debug!(%error, "cannot close the session");
    }
    Ok(limits)
}
