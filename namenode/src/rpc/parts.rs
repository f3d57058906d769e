//! The components of a namenode that the RPC services use.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tls::RpcConnector;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::{Channel, Endpoint, Error};

use crate::active_settings::ActiveSettings;
use crate::audit::AuditLog;
use crate::clients::feed_signals::FeedSignals;
use crate::clients::locks::LockQueue;
use crate::clients::server_reports::ServerReports;
use crate::clients::sessions::SessionActivity;
use crate::clients::stream_order::StreamOrder;
use crate::clients::turns::TurnScheduler;
use crate::clients::watches::Watches;
use crate::member::failure::FailureReporter;
use crate::member::identity::Founder;
use crate::member::progress::RaftProgress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::queue::Sender;
use crate::quota_directories::QuotaDirectories;
use crate::readers::{QueryExecutor, ReaderJob};
use crate::rpc::access::AccessControl;
use crate::settings::NamenodeConfig;
use crate::state::raft::{RaftHandle, SnapshotExports};
use crate::state::store::StateStore;

/// This namenode as a member of its Raft group.
#[derive(Debug)]
pub(crate) struct MemberContext {
    pub(crate) config: NamenodeConfig,
    /// The effective settings, including the cluster policies.
    pub(crate) settings: Arc<ActiveSettings>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) quarantine: Quarantine,
    /// The members with which the cluster began.
    pub(crate) founders: Vec<Founder>,
    /// The TLS connector, or `None` if connections between members are not encrypted.
    pub(crate) connector: Option<RpcConnector>,
}

impl MemberContext {
    /// Connects to another namenode.
    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        match &self.connector {
            Some(connector) => endpoint.connect_with_connector(connector.clone()).await,
            None => endpoint.connect().await,
        }
    }
}

/// The replicated state, and the handles that update and read it.
#[derive(Debug)]
pub(crate) struct ReplicatedState {
    pub(crate) raft: RaftHandle,
    pub(crate) store: Arc<StateStore>,
    pub(crate) progress: Arc<RaftProgress>,
    pub(crate) executor: QueryExecutor,
    /// The queue of the threads that answer queries.
    pub(crate) readers: Sender<ReaderJob>,
    pub(crate) exports: Arc<SnapshotExports>,
    pub(crate) quotas: Arc<QuotaDirectories>,
}

/// The unreplicated state of the connected clients.
#[derive(Debug)]
pub(crate) struct ConnectedClients {
    pub(crate) sessions: Arc<SessionActivity>,
    pub(crate) locks: Arc<LockQueue>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) feed_signals: Arc<FeedSignals>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) certificates: ServerReports,
    pub(crate) gateways: ServerReports,
    pub(crate) kept_writes: ServerReports,
    /// Held while a report of lost writes is recorded.
    pub(crate) lost_writes: tokio::sync::Mutex<()>,
    /// The id of the next stream.
    pub(crate) next_stream: AtomicU64,
    pub(crate) stream_order: Arc<StreamOrder>,
    pub(crate) turns: Arc<TurnScheduler>,
}

/// The handles that track and stop the tasks of the services.
#[derive(Debug)]
pub(crate) struct ServiceLifetime {
    /// Cancelled at shutdown, which ends every stream.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Announces to the other members why this one stops.
    pub(crate) failures: FailureReporter,
    /// Allows one full scan, such as `fsck`, at a time.
    pub(crate) checks: Arc<Semaphore>,
}

impl ServiceLifetime {
    pub(crate) fn new(failures: FailureReporter) -> Self {
        let checks = Arc::new(Semaphore::new(1));
        Self { stop: CancellationToken::new(), tasks: TaskTracker::new(), failures, checks }
    }
}
