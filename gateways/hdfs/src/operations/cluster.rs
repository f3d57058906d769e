//! The defaults and the state of the cluster, and the features of HDFS that are always off.

use std::collections::BTreeSet;

use client::{BlockCondition, DatanodeReport, DetailedFinding, Found, Fsck, Liveness, Service};

use super::Call;
use super::paths;
use crate::protocol::checksum::ChecksumFormat;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    BlockStatistics, BoolResponse, ClusterStatistics, CorruptFiles, CorruptFilesResponse, Empty, EmptyPage, Node,
    NodeAddress, NumberResponse, PathAndName, PathRequest, ReportKind, ReportRequest, ReportResponse, SafeModeAction,
    SafeModeRequest, ServerDefaults, ServerDefaultsResponse,
};
use crate::protocol::now_ms;

const MAX_CORRUPT_FILES: usize = 10_000;
const HA_ACTIVE: u64 = 1;

impl Call {
    pub(crate) async fn server_defaults(&self, _: Empty) -> Result<ServerDefaultsResponse> {
        let cluster = self.client().defaults();
        let defaults = ServerDefaults {
            block_size: cluster.block_size.get(),
            checksum_chunk: ChecksumFormat::DEFAULT.chunk,
            packet_size: 64 << 10,
            replication: cluster.replication.into(),
            buffer_size: 4096,
            checksum: Some(ChecksumFormat::DEFAULT.kind.into()),
            encrypts_data: Some(self.state.settings().encrypts_data()),
            trash_minutes: Some(self.state.settings().trash_interval.as_secs().div_ceil(60)),
        };
        Ok(ServerDefaultsResponse { defaults })
    }

    /// Returns the numbers of under-replicated blocks, corrupt replicas and missing blocks that the leader has found so far.
    async fn redundancy(&self) -> (u64, u64, u64) {
        let members = self.client().admin().status().await;
        let scan = members.into_iter().find_map(|(_, status)| status.ok()?.redundancy);
        scan.map(|scan| (scan.under_replicated, scan.corrupt_replicas, scan.missing)).unwrap_or_default()
    }

    pub(crate) async fn statistics(&self, _: Empty) -> Result<ClusterStatistics> {
        let nodes: Vec<_> = self
            .client()
            .admin()
            .report()
            .await?
            .iter()
            .filter(|node| node.liveness != Liveness::Dead)
            .map(describe)
            .collect();
        let sum = |getter: fn(&Node) -> u64| nodes.iter().map(getter).sum();
        let (under_replicated, corrupt, missing) = self.redundancy().await;
        let capacity = sum(Node::capacity);
        let used = sum(Node::used);
        let remaining = sum(Node::remaining);
        Ok(ClusterStatistics { capacity, used, remaining, under_replicated, corrupt, missing })
    }

    pub(crate) async fn block_statistics(&self, _: Empty) -> Result<BlockStatistics> {
        let (under_replicated, corrupt, missing) = self.redundancy().await;
        Ok(BlockStatistics { under_replicated, corrupt, missing, ..BlockStatistics::default() })
    }

    /// There are no erasure-coded block groups.
    pub(crate) async fn group_statistics(&self, _: Empty) -> Result<BlockStatistics> {
        Ok(BlockStatistics::default())
    }

    pub(crate) async fn datanode_report(&self, request: ReportRequest) -> Result<ReportResponse> {
        self.check_superuser()?;
        let is_selected = |node: &&DatanodeReport| match request.kind() {
            ReportKind::All => true,
            ReportKind::Live => node.liveness != Liveness::Dead,
            ReportKind::Dead => node.liveness == Liveness::Dead,
            ReportKind::Decommissioning => node.service == Service::Decommissioning,
            ReportKind::EnteringMaintenance => false,
            ReportKind::InMaintenance => matches!(node.service, Service::Maintenance { .. }),
        };
        Ok(ReportResponse {
            nodes: self.client().admin().report().await?.iter().filter(is_selected).map(describe).collect(),
        })
    }

    /// Begins to check a tree. With `all_blocks`, the findings include healthy blocks.
    pub(crate) async fn fsck(&self, tree: &str, all_blocks: bool) -> Result<Fsck> {
        self.check_superuser()?;
        let tree = self.locate(tree).await?.absolute()?;
        self.client().stat(&tree).await?;
        Ok(self.client().admin().fsck(&tree, all_blocks, false).await?)
    }

    /// Checks a tree, and returns its files that have a block which can be neither read nor decoded.
    pub(crate) async fn corrupt_files(&self, request: PathAndName) -> Result<CorruptFilesResponse> {
        let mut paths = BTreeSet::new();
        if request.name().is_empty() {
            let mut fsck = self.fsck(&request.path, false).await?;
            while paths.len() < MAX_CORRUPT_FILES
                && let Some((findings, _)) = fsck.next_detailed().await?
            {
                let lost = findings.iter().filter(|found| block_condition(found) == Some(BlockCondition::Missing));
                paths.extend(lost.map(|found| paths::escape(&found.finding.path)));
            }
        }
        Ok(CorruptFilesResponse {
            files: CorruptFiles { paths: paths.into_iter().collect(), cookie: "end".to_owned() },
        })
    }

    pub(crate) async fn safe_mode(&self, request: SafeModeRequest) -> Result<BoolResponse> {
        if request.action() != SafeModeAction::Get {
            return Err(ExceptionClass::Unsupported.with("change the safe mode with `ashlar admin safemode`"));
        }
        Ok(BoolResponse { result: self.client().admin().writable(None).await?.is_safe_mode })
    }

    /// Every gateway that accepts calls is active.
    pub(crate) async fn service_state(&self, _: Empty) -> Result<NumberResponse> {
        Ok(NumberResponse { number: HA_ACTIVE })
    }

    /// Returns an empty response: for `msync`, because reads are always current, and for features that are off.
    pub(crate) async fn empty_response(&self, _: Empty) -> Result<Empty> {
        Ok(Empty {})
    }

    /// Returns an empty response if the path exists, for queries about unsupported features.
    pub(crate) async fn empty_response_for_path(&self, request: PathRequest) -> Result<Empty> {
        Ok(self.client().stat(self.place(&request.path).await?).await.map(|_| Empty {})?)
    }

    /// Lists reencryptions, cache pools or cache directives, of which there are none.
    pub(crate) async fn empty_page(&self, _: Empty) -> Result<EmptyPage> {
        Ok(EmptyPage { more: false })
    }
}

/// Returns the condition of the block of a finding, or `None` for a violated invariant of the namespace.
pub(crate) fn block_condition(found: &DetailedFinding) -> Option<BlockCondition> {
    match &found.finding.what {
        Found::Block(block) => Some(block.condition(found.stripe.as_ref())),
        Found::Broken(_) => None,
    }
}

fn describe(report: &DatanodeReport) -> Node {
    let (ip, port) = report.transfer.rsplit_once(':').unwrap_or((&report.transfer, ""));
    let uuid = report.node.get().to_string();
    let data_port = port.parse().unwrap_or(0);
    let sum = |getter: fn(&client::StorageReport) -> u64| {
        report.storages.iter().filter(|storage| !storage.failed).map(getter).sum::<u64>()
    };
    let capacity = sum(|storage| storage.capacity.get());
    let used = sum(|storage| storage.used.get());
    let remaining = sum(|storage| storage.free.get());
    Node {
        address: NodeAddress {
            ip: ip.to_owned(),
            host: report.host.clone(),
            uuid,
            data_port,
            http_port: 0,
            rpc_port: 0,
        },
        capacity: Some(capacity),
        used: Some(used),
        remaining: Some(remaining),
        pool_used: Some(used),
        other_used: Some(capacity.saturating_sub(used + remaining)),
        last_update: Some(now_ms().saturating_sub(report.last_heartbeat.as_millis() as u64)),
        rack: Some(format!("/{}", report.rack.trim_start_matches('/'))).filter(|rack| rack != "/"),
        admin_state: Some(match report.service {
            Service::InService => 0,
            Service::Decommissioning => 1,
            Service::Decommissioned => 2,
            Service::Maintenance { .. } => 4,
        }),
        blocks: Some(u32::try_from(sum(|storage| storage.replicas)).unwrap_or(u32::MAX)),
    }
}
