//! The parts of a namenode, as its services see them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tls::RpcConnector;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::{Channel, Endpoint, Error};

use crate::active_settings::ActiveSettings;
use crate::audit::AuditLog;
use crate::clients::locks::LockQueue;
use crate::clients::server_reports::ServerReports;
use crate::clients::sessions::Sessions;
use crate::clients::watches::Watches;
use crate::member::failure::Failures;
use crate::member::identity::Founder;
use crate::member::progress::Progress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::queue::Sender;
use crate::readers::Job;
use crate::rpc::access::AccessControl;
use crate::settings::Config;
use crate::state::raft::{Exports, Handle};
use crate::state::store::Store;

/// This namenode as a member of its Raft group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) config: Config,
    /// The settings that hold, policies of the cluster included.
    pub(crate) settings: Arc<ActiveSettings>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) quarantine: Quarantine,
    /// The members with which the cluster began.
    pub(crate) founders: Vec<Founder>,
    /// Without, connections to the other members are not encrypted.
    pub(crate) connector: Option<RpcConnector>,
}

impl Member {
    /// Connects to another namenode.
    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        match &self.connector {
            Some(connector) => endpoint.connect_with_connector(connector.clone()).await,
            None => endpoint.connect().await,
        }
    }
}

/// The replicated state, and the ways to change and to read it.
#[derive(Debug)]
pub(crate) struct ReplicatedState {
    pub(crate) raft: Handle,
    pub(crate) store: Arc<Store>,
    pub(crate) progress: Arc<Progress>,
    /// The queue of the threads that answer queries.
    pub(crate) readers: Sender<Job>,
    pub(crate) exports: Arc<Exports>,
}

/// What is kept for connected clients.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) locks: Arc<LockQueue>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) certificates: ServerReports,
    pub(crate) gateways: ServerReports,
    pub(crate) kept_writes: ServerReports,
    /// Numbers their streams.
    pub(crate) next_stream: AtomicU64,
}

/// Ends what runs for the services.
#[derive(Debug)]
pub(crate) struct Lifetime {
    /// Ends every stream.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Has the other members learn why this one stops.
    pub(crate) failures: Failures,
    /// One `fsck` at a time.
    pub(crate) checks: Arc<Semaphore>,
}

impl Lifetime {
    pub(crate) fn new(failures: Failures) -> Self {
        let checks = Arc::new(Semaphore::new(1));
        Self { stop: CancellationToken::new(), tasks: TaskTracker::new(), failures, checks }
    }
}
