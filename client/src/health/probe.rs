//! Active tests from this machine: connections to all nodes, and a write to each datanode.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use types::{Code, NodeId, Rejection};

use super::assessment::{DETAILS_TIMEOUT, successes};
use super::{Assessment, Health};
use crate::admin::Admin;
use crate::admin::examine;
use crate::admin::status::is_serving;
use crate::boxed;
use crate::client::Client;
use crate::files::writer;
use crate::model::config::Config;
use crate::objects::ImportState;
use crate::snapshot_copy::restore;

/// The timeout of a test write. It exceeds the default of `slow_hop_after`.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_CONCURRENT_WRITES: usize = 32;
const MAX_CONCURRENT_QUERIES: usize = 64;

impl Assessment {
    /// Runs active tests that no namenode can run on behalf of this machine, and adds their results.
    ///
    /// It connects to each datanode, makes the namenodes connect to each other, and writes and reads a block on each
    /// datanode in service. These blocks belong to no file and are deleted afterwards.
    pub async fn probe(&mut self, config: &Config) {
        let config = self.responding(config);
        let addresses: Vec<_> = self.datanodes().filter_map(|datanode| datanode.transfer.parse().ok()).collect();
        let admin = Admin::unconnected(&config);
        let (links, network) = tokio::join!(examine::probe_datanodes(&addresses), admin.network_reports(false));
        self.links.extend(links);
        self.network.extend(successes(network));
        let is_safe_mode = self.facts.state().is_some_and(|member| member.safe_mode.is_some());
        if !is_safe_mode && self.health().0 != Health::Unavailable {
            self.probe_writes(config).await;
        }
    }

    /// Takes a query for each directory with snapshots, so it is not part of every assessment. It skips those that the user cannot read.
    async fn find_interrupted_restores(&mut self, client: &Client) {
        let directories = self.snapshots.iter().flat_map(|summary| &summary.directories);
        let inodes: Vec<_> =
            directories.filter(|directory| directory.count > 0).map(|directory| directory.inode).collect();
        let results = stream::iter(inodes).map(|inode| restore::find_interrupted(client, inode));
        let results: Vec<_> = results.buffered(MAX_CONCURRENT_QUERIES).collect().await;
        self.interrupted_restores = results.into_iter().flatten().flatten().collect();
    }

    /// Takes a query for each bucket with attributes. A user who is not the superuser finds none.
    async fn find_unfinished_imports(&mut self, client: &Client) {
        let objects = &client.objects();
        let mut buckets = objects.buckets().await.unwrap_or_default();
        buckets.retain(|bucket| !bucket.attributes.no_xattrs);
        let results = stream::iter(buckets).map(|bucket| async move {
            let state = objects.import_state(bucket.attributes.inode).await;
            matches!(state, Ok(Some(ImportState::Running))).then_some(bucket.name)
        });
        let results: Vec<_> = results.buffered(MAX_CONCURRENT_QUERIES).collect().await;
        self.unfinished_imports = results.into_iter().flatten().collect();
    }

    #[boxed]
    async fn probe_writes(&mut self, config: Config) {
        let all: Vec<NodeId> = self.datanodes().map(|datanode| datanode.node).collect();
        // Skip unreachable and stalled datanodes: they are already reported, and a write would only time out.
        let unreachable: BTreeSet<_> =
            self.links.iter().filter(|link| link.from.is_none()).map(|link| link.to.to_string()).collect();
        let stalled: BTreeSet<_> =
            self.volumes.iter().filter(|volume| volume.stalled).map(|volume| volume.node).collect();
        let targets =
            self.datanodes().filter(|datanode| is_serving(datanode) && !unreachable.contains(&datanode.transfer));
        let targets: Vec<NodeId> =
            targets.map(|datanode| datanode.node).filter(|node| !stalled.contains(node)).collect();
        // A leader that has just refused a client is not awaited for a minute.
        let op_timeout =
            if self.defaults.is_some() { config.op_timeout } else { config.op_timeout.min(DETAILS_TIMEOUT) };
        let client = match Client::connect(Config { op_timeout, ..config }).await {
            Ok(client) => client,
            Err(error) => {
                let failure = Rejection::new(error.class(), error);
                return self.failed_writes.extend(targets.first().map(|node| (*node, failure)));
            }
        };
        let write = async |node: NodeId| {
            let others: Vec<NodeId> = all.iter().copied().filter(|other| *other != node).collect();
            match tokio::time::timeout(WRITE_TIMEOUT, writer::probe(&client, node, &others)).await {
                Ok(written) => written.err().map(|reason| (node, reason)),
                Err(_) => {
                    Some((node, Rejection::new(Code::TimedOut, format!("it took longer than {WRITE_TIMEOUT:?}"))))
                }
            }
        };
        let failures: Vec<_> =
            stream::iter(targets).map(&write).buffer_unordered(MAX_CONCURRENT_WRITES).collect().await;
        self.failed_writes.extend(failures.into_iter().flatten());
        self.find_interrupted_restores(&client).await;
        self.find_unfinished_imports(&client).await;
        if let Err(error) = client.close().await {
            tracing::debug!(%error, "cannot close the session");
        }
    }
}
