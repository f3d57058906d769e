//! The datanode. It stores replicas of blocks on its disks, receives and serves them over the transfer protocol, and
//! executes the orders of the leader.
//!
//! Invariants, cited by tests (the replica invariants are in `store`):
//! 1. A directory without the identity of a volume of this cluster is never written to.
//! 2. No task is executed for a leader whose term is below the highest one seen.
//! 3. A failed volume takes only its own replicas out of service. The node runs as long as one volume works.
//! 4. No block is read or written without a token for it, through any interface.
//! 5. A task result or a damaged replica is reported until a leader has acknowledged it.

mod advertise;
mod boot;
mod budget;
mod coding;
mod connection;
mod copy;
mod direct;
mod disk;
mod disk_error;
mod erasure;
mod foreground;
#[doc(hidden)]
pub mod fuzzing;
mod gather;
mod heartbeat;
mod identity;
mod inventory;
mod local;
mod log_position;
mod memory;
mod metrics;
mod namenodes;
mod node;
mod pace;
mod probe;
mod pull;
mod range;
mod replica;
mod replica_builder;
mod scrub;
mod server;
mod settings;
mod source;
mod store;
mod stripe;
mod suspects;
mod tasks;
mod throttle;
mod tokens;
mod unreachable;
mod volume_monitor;
mod volume_setting;
mod volumes;
mod write_behind;

use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use prometheus_client::registry::Registry;
use tls::{Acceptor, NodeAddress};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::info;
use types::storage_class::ErasureCode;
use types::{NodeId, StorageId};

pub use identity::{IdentityError, adopt, format};
pub use probe::Probe;
pub use settings::{DatanodeConfig, DatanodeSettings};
pub use volume_setting::VolumeSetting;

use crate::local::LocalListener;
use crate::metrics::DatanodeMetrics;
use crate::namenodes::KnownNamenodes;
use crate::node::NodeContext;
use crate::volumes::Volumes;

/// The software version in heartbeats, from which the leader detects a cluster of mixed versions.
pub(crate) const VERSION: &str = concat!("ashlar-", env!("CARGO_PKG_VERSION"));

/// An error that prevents a datanode from starting.
#[derive(Debug, thiserror::Error)]
pub enum DatanodeStartError {
    #[error("invalid configuration: {0}")]
    Config(String),
    #[error(transparent)]
    Volume(#[from] IdentityError),
    #[error("cannot listen on {address}: {reason}")]
    Listen { address: SocketAddr, reason: std::io::Error },
    #[error("cannot resolve {address}: {reason}")]
    Resolve { address: NodeAddress, reason: std::io::Error },
    #[error("cannot listen on {}: {reason}", path.display())]
    ListenLocal { path: PathBuf, reason: std::io::Error },
    #[error("the self-test of erasure code {0} gave wrong bytes; check the processor and the memory of this machine")]
    SelfTest(ErasureCode),
}

/// A fatal error of a running datanode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {reason}")]
pub struct DatanodeFailure {
    /// The part that failed.
    pub part: &'static str,
    pub reason: String,
}

/// A running datanode.
#[derive(Debug)]
pub struct Datanode {
    node: Arc<NodeContext>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
    failure: watch::Receiver<Option<DatanodeFailure>>,
}

impl Datanode {
    /// Opens the volumes, starts the servers and the heartbeats, and registers the metrics in `registry`.
    #[boxed]
    pub async fn start(config: DatanodeConfig, registry: &mut Registry) -> Result<Self, DatanodeStartError> {
        config.check().map_err(DatanodeStartError::Config)?;
        erasure::self_test().map_err(DatanodeStartError::SelfTest)?;
        let volume_failed = Arc::new(Notify::new());
        let volumes = Volumes::open(&config, &volume_failed)?;
        let DatanodeConfig { cluster, namenodes, credentials, settings } = config;
        let addresses = resolve(&settings.listen).await?;
        let listen_error = |(address, reason)| DatanodeStartError::Listen { address, reason };
        let listener = tls::Listener::bind(&addresses).await.map_err(listen_error)?;
        let address = match &settings.advertise {
            Some(advertise) => resolve(advertise).await?[0],
            None => listener.local_addr().map_err(|reason| listen_error((addresses[0], reason)))?,
        };
        let metrics = DatanodeMetrics::new(registry, volumes.opened.values());
        let namenodes = Arc::new(KnownNamenodes::new(
            namenodes,
            namenodes::recorded(volumes.opened.values()),
            credentials.as_ref(),
        ));
        let local = LocalListener::open(&settings, &volumes).await?;
        let local_socket = local.as_ref().map(LocalListener::to_wire);
        let node = Arc::new(NodeContext::new(
            cluster,
            settings,
            address,
            local_socket,
            volumes,
            Arc::clone(&namenodes),
            metrics,
        ));
        let mut monitor = volume_monitor::VolumeMonitor::default();
        node.set_reports(monitor.reports(&node).await);

        let acceptor = credentials.map(|credentials| Acceptor::for_anyone(&credentials.key_pair));
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        tasks.spawn(server::serve(Arc::clone(&node), listener, acceptor, stop.clone()));
        if let Some(local) = local {
            tasks.spawn(server::serve_local(Arc::clone(&node), local, stop.clone()));
        }
        tasks.spawn(advertise::refresh_periodically(Arc::clone(&node), stop.clone()));
        tasks.spawn(heartbeat::probe(Arc::clone(&node), monitor, stop.clone()));
        tasks.spawn(Arc::clone(&node.log_position).keep_stored(stop.clone()));
        let (queues, receivers) = tasks::queues();
        tasks.spawn(tasks::run(Arc::clone(&node), receivers, stop.clone()));
        tasks.spawn(heartbeat::report_to_all(Arc::clone(&node), namenodes, queues, stop.clone()));
        for volume in node.volumes.values() {
            tasks.spawn(inventory::walk(Arc::clone(&node), Arc::clone(volume), stop.clone()));
            tasks.spawn(scrub::run(Arc::clone(&node), Arc::clone(volume), stop.clone()));
        }
        let (failure_sender, failure) = watch::channel(None);
        tasks.spawn(watch_volumes(Arc::clone(&node), volume_failed, failure_sender, stop.clone()));
        info!(%address, volumes = node.volumes.len(), "datanode started");
        Ok(Self { node, stop, tasks, failure })
    }

    /// Returns a handle to the metrics and the health of the datanode.
    pub fn probe(&self) -> Probe {
        Probe::new(&self.node)
    }

    /// Returns the advertised address of the transfer server.
    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    /// Returns the id that a leader has assigned, or `None` before the first registration.
    pub fn id(&self) -> Option<NodeId> {
        self.node.id()
    }

    /// Returns the storage ids of the open volumes.
    pub fn storages(&self) -> Vec<StorageId> {
        self.node.volumes.keys().copied().collect()
    }

    /// Returns a future that resolves when every volume has failed.
    pub fn failed(&self) -> impl Future<Output = DatanodeFailure> + Send + 'static {
        let mut failure = self.failure.clone();
        async move {
            let result = failure.wait_for(Option::is_some).await.map(|result| result.clone());
            match result {
                Ok(result) => result.expect("wait_for returned a failure"),
                // An orderly shutdown is not a failure.
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// Stops accepting connections, closes the open ones, and waits for the queued disk jobs.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        let volumes: Vec<_> = self.node.volumes.values().map(Arc::clone).collect();
        while self.tasks.join_next().await.is_some() {}
        let stop_task = tokio::task::spawn_blocking(move || volumes.iter().for_each(|volume| volume.stop()));
        stop_task.await.expect("stopping a volume does not panic");
    }
}

impl Drop for Datanode {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Publishes a failure once every volume has failed (invariant 3).
async fn watch_volumes(
    node: Arc<NodeContext>,
    volume_failed: Arc<Notify>,
    failure_sender: watch::Sender<Option<DatanodeFailure>>,
    stop: CancellationToken,
) {
    loop {
        if node.has_failed() {
            failure_sender
                .send_replace(Some(DatanodeFailure { part: "volumes", reason: "every volume has failed".to_owned() }));
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = volume_failed.notified() => {}
        }
    }
}

async fn resolve(address: &NodeAddress) -> Result<Vec<SocketAddr>, DatanodeStartError> {
    address.resolve_all_own().await.map_err(|reason| DatanodeStartError::Resolve { address: address.clone(), reason })
}
