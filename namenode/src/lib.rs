//! The metadata service of Ashlar: one member of the group that keeps the namespace.
//!
//! What happens to an update: the stream of a client (`rpc`) reads it (`wire`), chooses targets if it needs any
//! (`datanodes`) and proposes it; the threads of `raft` replicate it and run it against the state (`store`); the answer
//! goes back the same way. A query (`queries`) waits for the proof that this member still leads, or for the leader's word how far the
//! state must be, and is answered by `readers`. Background work is in `leader`.
//!
//! Invariants, cited by tests:
//! 1. An acknowledged update is on the disks of a majority, and survives any minority of them.
//! 2. An update sent again with its session and sequence number is applied once and answered the same.
//! 3. A query sees every update that was acknowledged before it was sent, whichever member answers.
//! 4. Only the leader gives tasks, and answers clients, but for the queries on a stream that is for reads alone; and only
//!    with the term that it leads.
//! 5. A directory without an identity, or with another's, is refused.

mod active_settings;
mod audit;
mod class_usage;
mod clients;
mod clock;
mod config_check;
mod datanodes;
mod diagnostics;
mod leader;
mod machine;
mod member;
mod metrics;
mod probe;
mod queries;
mod queue;
mod readers;
mod rpc;
mod settings;
mod start;
mod state;
#[cfg(test)]
mod tests;
mod tokens;
mod wire;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use prometheus_client::registry::Registry;
use tls::NodeAddress;
use tokio::runtime::Handle as Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle as Task;
use tokio_util::sync::DropGuard;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::datanodes::racks;
use crate::member::failure::Failures;
use crate::metrics::Metrics;
use crate::rpc::parts::Lifetime;
use crate::start::Threads;
use crate::state::raft::Handle;

pub use member::failure::Failure;
pub use member::identity::{Founder, IdentityError, found, join};
pub use probe::Probe;
pub use settings::audit::Audit;
pub use settings::{Config, Durability, LocalAccess, Settings};
pub use state::backup::{RestoreError, RestoredBackup, restore};
pub use state::raft::{InstallError, LogError, RaftError};
pub use state::store::StoreError;

/// What this program says that it is, so that a cluster of several versions can be told.
pub(crate) const VERSION: &str = concat!("ashlar-", env!("CARGO_PKG_VERSION"));
/// The longest version of another node that is kept.
pub(crate) const MAX_VERSION: usize = 64;
/// The longest host name, rack or address, in bytes.
pub(crate) const MAX_LABEL: usize = 255;
/// How long a stopping leader waits for another to take over.
const HANDOVER: Duration = Duration::from_secs(1);
/// How long streams and connections may take to end.
const PARTING: Duration = Duration::from_secs(5);

/// Why a namenode did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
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

/// A running namenode. Stop it with [`Namenode::shutdown`]; dropped without, it closes its streams and leaves its threads
/// to the end of the process.
#[derive(Debug)]
pub struct Namenode {
    address: SocketAddr,
    probe: Probe,
    failures: Failures,
    stop: DropGuard,
    tasks: TaskTracker,
    server: Task<()>,
    threads: Threads,
}

impl Namenode {
    /// Opens the stores in the directory of `config` and serves at this member's address. What happens is counted,
    /// and shown by `registry`.
    #[boxed]
    pub async fn start(config: Config, registry: &mut Registry) -> Result<Self, StartError> {
        config.check().map_err(StartError::Config)?;
        let identity =
            member::identity::admit(&config.settings.member.dir, config.cluster, config.settings.member.node)?;
        let resolved = config.address().resolve_all_own().await;
        let addresses = resolved.map_err(|source| StartError::Resolve { address: config.address().clone(), source })?;
        let bound = tls::Listener::bind(&addresses).await;
        let listener = bound.map_err(|(address, source)| StartError::Bind { address, source })?;
        let address = listener.local_addr()?;
        let metrics = Metrics::new(registry);
        let failures = Failures::new();
        let lifetime = Lifetime::new(failures.clone());
        let stop = lifetime.stop.clone();
        let tasks = lifetime.tasks.clone();
        let opening = {
            let failures = failures.clone();
            let runtime = Runtime::current();
            let (opened, opening) = oneshot::channel();
            // Opening the stores may replay and recover, which takes its time. The thread is a new one: the log library
            // keeps a block that it read for each thread, and takes it for one of another member's log if that has been
            // opened there before.
            std::thread::Builder::new().name("opening".to_owned()).spawn(move || {
                // The caller may have given up.
                let _ = opened.send(start::open(config, identity, metrics, lifetime, &failures, &runtime));
            })?;
            opening
        };
        let (service, threads, queues) = opening.await.map_err(std::io::Error::other)??;
        rpc::connect(&service, queues);
        tasks.spawn(racks::refresh(
            Arc::clone(&service.datanodes.racks),
            service.member.config.settings.datanodes.rack_interval,
            stop.clone(),
        ));
        let node = service.member.config.settings.member.node;
        let cluster = service.member.config.cluster;
        let reporter = failures.clone();
        let probe = Probe::of(&service);
        let server = tokio::spawn(async move {
            if let Err(error) = rpc::serve(service, listener).await {
                reporter.report("rpc server", error);
            }
        });
        info!(node, %cluster, %address, "namenode started");
        Ok(Self { address, probe, failures, stop: stop.drop_guard(), tasks, server, threads })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Brings its numbers up to date, for as long as it runs.
    pub fn probe(&self) -> Probe {
        self.probe.clone()
    }

    /// Resolves when the service had to stop, and the other members know why.
    pub fn failed(&self) -> impl Future<Output = Failure> + Send + 'static {
        let failures = self.failures.clone();
        async move {
            let failure = failures.clone().first().await;
            failures.announced().await;
            failure
        }
    }

    /// Stops in order: hands over the lead, ends the streams, then the threads; the state is flushed.
    pub async fn shutdown(self) {
        let Self { address, stop, tasks, server, threads, failures, .. } = self;
        hand_over(&threads.raft.handle()).await;
        failures.announce("shutdown requested");
        failures.announced().await;
        stop.disarm().cancel();
        tasks.close();
        if tokio::time::timeout(PARTING, tasks.wait()).await.is_err() {
            warn!("some streams did not close in time");
        }
        let aborted = server.abort_handle();
        if tokio::time::timeout(PARTING, server).await.is_err() {
            warn!("some connections did not close in time");
            aborted.abort();
        }
        if let Err(error) = tokio::task::spawn_blocking(move || threads.stop()).await {
            warn!(%error, "threads did not stop cleanly");
        }
        info!(%address, "namenode stopped");
    }
}

async fn hand_over(raft: &Handle) {
    let alone = raft.status().await.is_none_or(|status| status.matched.len() < 2);
    if alone || !raft.leadership().serving {
        return;
    }
    match raft.hand_over(None, HANDOVER).await {
        Some(now) => info!(term = now.term, leader = now.leader, "leadership transferred"),
        None => warn!("no other member took over leadership"),
    }
}
