//! The metadata service of Ashlar: one member of the Raft group that stores the namespace.
//!
//! An update arrives on a client's stream (`rpc`), is decoded (`wire`), gets targets if it needs any (`datanodes`), and
//! is proposed. The threads of `raft` replicate it and apply it to the state (`store`), and the reply returns the same
//! way. A query (`queries`) waits until this member has confirmed its leadership or has reached the leader's read
//! index, and then runs in `readers`. Under a read lease, the stream answers small queries itself.
//! The background tasks of the leader are in `leader`, and `rpc::background` starts the loops that every member runs.
//!
//! Invariants, cited by tests:
//! 1. An acknowledged update is on the disks of a majority, and survives the loss of any minority.
//! 2. An update that is resent with the same session and sequence number is applied once and gets the same reply.
//! 3. A query sees every update that was acknowledged before it was sent, whichever member answers.
//! 4. Only the leader sends orders and serves clients, and only in its own term. The exception is queries on a
//!    read-only stream.
//! 5. A directory that has no identity, or another member's identity, is refused.

mod active_settings;
mod audit;
mod class_usage;
mod clients;
mod clock;
mod config_check;
mod datanodes;
mod diagnostics;
mod keyring;
mod leader;
mod machine;
mod member;
mod metrics;
mod probe;
mod queries;
mod queue;
mod quota_directories;
mod readers;
mod rpc;
mod salt;
mod settings;
mod start;
mod state;
#[cfg(test)]
mod tests;
mod tokens;
mod usage;
mod wire;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use prometheus_client::registry::Registry;
use proto::LocalNamenode;
use tls::NodeAddress;
use tokio::runtime::Handle as Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle as Task;
use tokio_util::sync::DropGuard;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};
use types::ClusterLevel;

use crate::keyring::Keyring;
use crate::member::failure::FailureReporter;
use crate::metrics::NamenodeMetrics;
use crate::rpc::parts::ServiceLifetime;
use crate::start::NamenodeThreads;
use crate::state::raft::RaftHandle;

pub use keyring::EncryptionSettingsSource;
pub use master_keys::EncryptionSettings;
pub use member::failure::NamenodeFailure;
pub use member::identity::{Founder, IdentityError, found, join};
pub use probe::Probe;
pub use settings::audit::Audit;
pub use settings::{DefaultDurability, LocalAccess, NamenodeConfig, NamenodeSettings};
pub use state::backup::{RestoreError, RestoredBackup, restore};
pub use state::raft::{InstallError, LogError, RaftError};
pub use state::store::StoreError;

/// The version that this program reports, so that a cluster of mixed versions can be detected.
pub(crate) const VERSION: &str = concat!("ashlar-", env!("CARGO_PKG_VERSION"));
/// The maximum stored length of another node's version, in bytes.
pub(crate) const MAX_VERSION: usize = 64;
/// The longest host name, rack or address, in bytes.
pub(crate) const MAX_LABEL: usize = 255;
/// How long a stopping leader waits for another to take over.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a shutdown waits for streams, and then for connections, to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An error that prevents a namenode from starting.
#[derive(Debug, thiserror::Error)]
pub enum NamenodeStartError {
    #[error("invalid configuration: {0}")]
    Config(String),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("cannot resolve {address}: {source}")]
    Resolve { address: NodeAddress, source: std::io::Error },
    #[error("cannot bind {address}: {source}; is another process using the address?")]
    Bind { address: SocketAddr, source: std::io::Error },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error("cannot start a component: {0}")]
    Io(#[from] std::io::Error),
}

/// A running namenode. Stop it with [`Namenode::shutdown`]; dropping it closes its streams but leaves its threads
/// running.
#[derive(Debug)]
pub struct Namenode {
    address: SocketAddr,
    probe: Probe,
    keyring: Arc<Keyring>,
    local: Arc<dyn LocalNamenode>,
    failures: FailureReporter,
    stop: DropGuard,
    tasks: TaskTracker,
    server: Task<()>,
    threads: NamenodeThreads,
}

impl Namenode {
    /// Opens the stores in the configured directory, registers the metrics in `registry`, and serves at this member's
    /// address.
    pub async fn start(config: NamenodeConfig, registry: &mut Registry) -> Result<Self, NamenodeStartError> {
        // A new cluster has no older nodes to wait for.
        Self::start_with_first_level(config, ClusterLevel::HIGHEST, registry).await
    }

    /// Like [`Self::start`], but a new cluster begins at `first_level`, as if its upgrade had not been finalized.
    #[boxed]
    pub async fn start_with_first_level(
        config: NamenodeConfig,
        first_level: ClusterLevel,
        registry: &mut Registry,
    ) -> Result<Self, NamenodeStartError> {
        config.check().map_err(NamenodeStartError::Config)?;
        let identity =
            member::identity::admit(&config.settings.member.dir, config.cluster, config.settings.member.node)?;
        let resolve_result = config.address().resolve_all_own().await;
        let addresses = resolve_result
            .map_err(|source| NamenodeStartError::Resolve { address: config.address().clone(), source })?;
        let bind_result = tls::Listener::bind(&addresses).await;
        let listener = bind_result.map_err(|(address, source)| NamenodeStartError::Bind { address, source })?;
        let address = listener.local_addr()?;
        let metrics = NamenodeMetrics::new(registry);
        let failures = FailureReporter::new();
        let lifetime = ServiceLifetime::new(failures.clone());
        let stop = lifetime.stop.clone();
        let tasks = lifetime.tasks.clone();
        let receiver = {
            let failures = failures.clone();
            let runtime = Runtime::current();
            let (sender, receiver) = oneshot::channel();
            // Opening the stores can be slow, because it may replay the log. It needs a new thread: the log library
            // caches a block per thread, and would reuse the block of another member's log opened on the same thread.
            std::thread::Builder::new().name("opening".to_owned()).spawn(move || {
                // The caller may have been cancelled.
                let _ = sender.send(start::open(config, identity, first_level, metrics, lifetime, &failures, &runtime));
            })?;
            receiver
        };
        let (service, threads, queues) = receiver.await.map_err(std::io::Error::other)??;
        rpc::connect(&service, queues);
        rpc::background::start(&service);
        let node = service.member.config.settings.member.node;
        let cluster = service.member.config.cluster;
        let reporter = failures.clone();
        let probe = Probe::new(&service);
        let keyring = Arc::clone(&service.keyring);
        let local = Arc::new(rpc::LocalEndpoint::new(&service));
        let server = tokio::spawn(async move {
            if let Err(error) = rpc::serve(service, listener).await {
                reporter.report("rpc server", error);
            }
        });
        info!(node, %cluster, %address, "namenode started");
        Ok(Self { address, probe, keyring, local, failures, stop: stop.drop_guard(), tasks, server, threads })
    }

    /// Returns the address on which the namenode listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a handle that refreshes the metrics while the namenode runs.
    pub fn probe(&self) -> Probe {
        self.probe.clone()
    }

    /// Lets `ashlar admin encryption rewrap --reload` read the master keys from `source`. Only the first call has an effect.
    pub fn reload_master_keys_from(&self, source: impl EncryptionSettingsSource + 'static) {
        self.keyring.settings_source.get_or_init(|| Box::new(source));
    }

    /// Returns the endpoint for clients in this process.
    pub fn local(&self) -> Arc<dyn LocalNamenode> {
        Arc::clone(&self.local)
    }

    /// Resolves when the namenode has failed and has announced the reason to the other members.
    pub fn failed(&self) -> impl Future<Output = NamenodeFailure> + Send + 'static {
        let failures = self.failures.clone();
        async move {
            let failure = failures.clone().first().await;
            failures.announced().await;
            failure
        }
    }

    /// Shuts down gracefully: transfers leadership, closes the streams, stops the threads and flushes the state.
    pub async fn shutdown(self) {
        let Self { address, stop, tasks, server, threads, failures, .. } = self;
        hand_over(&threads.raft.handle()).await;
        failures.announce("shutdown requested");
        failures.announced().await;
        stop.disarm().cancel();
        tasks.close();
        if tokio::time::timeout(CLOSE_TIMEOUT, tasks.wait()).await.is_err() {
            warn!("some streams did not close in time");
        }
        let abort_handle = server.abort_handle();
        if tokio::time::timeout(CLOSE_TIMEOUT, server).await.is_err() {
            warn!("some connections did not close in time");
            abort_handle.abort();
        }
        if let Err(error) = tokio::task::spawn_blocking(move || threads.stop()).await {
            warn!(%error, "threads did not stop cleanly");
        }
        info!(%address, "namenode stopped");
    }
}

async fn hand_over(raft: &RaftHandle) {
    let is_only_member = raft.status().await.is_none_or(|status| status.matched.len() < 2);
    if is_only_member || !raft.leadership().serving {
        return;
    }
    match raft.hand_over(None, HANDOVER_TIMEOUT).await {
        Some(leadership) => info!(term = leadership.term, leader = leadership.leader, "leadership transferred"),
        None => warn!("no other member took over leadership"),
    }
}
