//! The RPC server, with the services for clients, datanodes, operators and the other members.
//!
//! Only the leader sends orders and accepts updates. Other members serve reads, and redirect callers to the leader if
//! they know it.

pub(crate) mod access;
mod admin;
pub(crate) mod background;
mod backup;
mod balance;
mod classes;
mod datanodes;
mod examine;
mod fsck;
mod health;
mod hello;
mod identities;
mod incidents;
mod incoming;
mod jobs;
mod local;
mod login_connections;
mod membership;
mod metadata;
mod named_keys;
pub(crate) mod open_files;
pub(crate) mod parts;
mod peer;
mod peers;
mod policies;
mod purge;
mod ranking;
mod reencryption;
mod refusals;
mod reserve;
mod rewind;
mod rollback;
mod sessions;
mod sign_on;
mod snapshots;
mod space;
mod status;
mod streaming;
mod upgrade;
pub(crate) mod usage;
mod volumes;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use namespace::command::{Command, Request};
use namespace::view::ViewError;
use proto::v1;
use proto::v1::admin_server::AdminServer;
use proto::v1::datanodes_server::DatanodesServer;
use proto::v1::metadata_server::MetadataServer;
use proto::v1::raft_server::RaftServer;
use proto::v1::sign_on_server::SignOnServer;
use tls::Acceptor;
use tokio::runtime::Handle as Runtime;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Server;
use types::Timestamp;

use crate::datanodes::DatanodeRegistry;
use crate::keyring::Keyring;
use crate::leader::{LeaderEvent, LeaderStatus};
use crate::member::failure::FailureReporter;
use crate::metrics::NamenodeMetrics;
use crate::queue::Sender;
use crate::state::raft::{EntryRequests, NewPeerQueues, ProposalResults, RaftRefusal, SnapshotFetch};

pub(crate) use access::{AccessControl, trusted_users};
pub(crate) use local::LocalEndpoint;
use parts::{ConnectedClients, MemberContext, ReplicatedState, ServiceLifetime};
pub(crate) use ranking::lacks_keys_of_others;
pub(crate) use sign_on::SignOnState;
pub(crate) use status::{space, status};

/// The HTTP/2 flow control windows of a stream and of a connection, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;
/// The maximum number of concurrent streams per connection.
const MAX_STREAMS: u32 = 1024;

/// How long a proposal of a service may take. A leader without a majority steps down sooner.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The state that all RPC handlers share.
#[derive(Debug)]
pub(crate) struct ServiceContext {
    pub(crate) member: MemberContext,
    pub(crate) state: ReplicatedState,
    pub(crate) clients: ConnectedClients,
    pub(crate) sign_on: SignOnState,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) datanodes: Arc<DatanodeRegistry>,
    /// The status of the background tasks; empty unless this member leads.
    pub(crate) leader: Arc<LeaderStatus>,
    /// The event queue of the bulk lane of background tasks.
    pub(crate) events: Sender<LeaderEvent>,
    pub(crate) urgent_events: Sender<LeaderEvent>,
    pub(crate) metrics: Arc<NamenodeMetrics>,
    pub(crate) lifetime: ServiceLifetime,
}

impl ServiceContext {
    pub(crate) fn now(&self) -> Timestamp {
        self.datanodes.wall_clock.now()
    }

    fn not_leader(&self) -> v1::NotLeader {
        let leadership = self.state.raft.leadership();
        // A leader that is not serving yet does not redirect to itself, so the client retries.
        let leader = if leadership.leader == self.member.config.settings.member.node { 0 } else { leadership.leader };
        let address = self.member.roster.address(leader).map(|address| address.to_string());
        v1::NotLeader { term: leadership.term, leader: address.unwrap_or_default() }
    }

    fn require_leader(&self) -> Result<(), Status> {
        match self.state.raft.leadership().serving {
            true => Ok(()),
            false => Err(Status::failed_precondition("this member is not the leader")),
        }
    }

    /// Reads the state on a thread that may block.
    async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Self) -> Result<T, ViewError> + Send + 'static,
    ) -> Result<T, Status> {
        let service = Arc::clone(self);
        let read = tokio::task::spawn_blocking(move || read(&service)).await;
        read.map_err(|error| Status::internal(error.to_string()))?.map_err(|error| Status::internal(error.to_string()))
    }

    /// Proposes commands without a session or a principal, and waits for their results. If they need several log
    /// entries, the first ones may have been applied despite a refusal.
    async fn propose(&self, commands: Vec<Command>) -> Result<ProposalResults, RaftRefusal> {
        let time = self.now();
        let requests = commands.into_iter().map(|command| Request {
            time,
            origin: None,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        });
        let mut results = ProposalResults::default();
        for requests in EntryRequests::split(requests) {
            let (sender, receiver) = tokio::sync::oneshot::channel();
            self.state.raft.propose(requests, Box::new(move |result| drop(sender.send(result))));
            let reply = tokio::time::timeout(PROPOSAL_TIMEOUT, receiver).await.map_err(|_| RaftRefusal::Unknown)?;
            let ProposalResults { applied, outcomes, .. } = reply.unwrap_or(Err(RaftRefusal::NotLeader))?;
            results.applied = applied;
            results.outcomes.extend(outcomes);
        }
        Ok(results)
    }
}

/// Serves until the stop token is cancelled and every stream has ended.
pub(crate) async fn serve(
    service: Arc<ServiceContext>,
    listener: tls::Listener,
) -> Result<(), tonic::transport::Error> {
    let stop = service.lifetime.stop.clone();
    let access = Arc::clone(&service.clients.access);
    let acceptor = service.member.config.credentials.as_ref().map(|credentials| {
        let access = Arc::clone(&access);
        let acceptor = Acceptor::new(&credentials.key_pair, move |key| access.check_key(key))
            .with_old_key(service.member.config.old_key.clone());
        // Without a provider, a peer without a valid key has nothing to do here.
        if service.member.config.settings.sign_on.providers().is_empty() { acceptor } else { acceptor.with_logins() }
    });
    let incoming = incoming::accept(listener, acceptor, Arc::clone(&access), Arc::clone(&service.clients.audit));
    let group = service.state.raft.clone();
    let limit = proto::MAX_MESSAGE;
    let metadata = MetadataServer::new(metadata::MetadataService(service.clone()))
        .max_decoding_message_size(limit)
        .max_encoding_message_size(limit);
    let raft = RaftServer::new(peers::RaftService(service.clone())).max_decoding_message_size(peers::MAX_BATCH);
    let datanodes = DatanodesServer::new(datanodes::DatanodeService(service.clone()))
        .max_decoding_message_size(limit)
        .max_encoding_message_size(limit);
    let sign_on =
        SignOnServer::new(sign_on::SignOnService(service.clone())).max_decoding_message_size(sign_on::MAX_REQUEST);
    let admin = AdminServer::new(admin::AdminService(service)).max_encoding_message_size(limit);
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(MAX_STREAMS)
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .http2_keepalive_timeout(Some(Duration::from_secs(20)))
        .layer(tower::layer::layer_fn(move |inner| access::AccessGuard {
            access: Arc::clone(&access),
            raft: group.clone(),
            inner,
        }))
        .add_service(metadata)
        .add_service(raft)
        .add_service(datanodes)
        .add_service(admin)
        .add_service(sign_on)
        .serve_with_incoming_shutdown(incoming, async move { stop.cancelled().await })
        .await
}

/// Starts the task that connects to other members.
pub(crate) fn connect(service: &Arc<ServiceContext>, new_queues: NewPeerQueues) {
    service.lifetime.tasks.spawn(peers::connect(service.clone(), new_queues));
}

/// Formats an error with all its causes on one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

/// Starts the thread that pulls Raft snapshots. It blocks on the disk as well as the network, so it cannot be an async
/// task.
pub(crate) fn fetch(
    service: &Arc<ServiceContext>,
    runtime: &Runtime,
    fetches: watch::Receiver<Option<SnapshotFetch>>,
    failures: &FailureReporter,
) -> std::io::Result<JoinHandle<()>> {
    let fetcher = snapshots::SnapshotFetcher { service: service.clone(), fetches };
    let runtime = runtime.clone();
    failures.thread("fetch thread", move || {
        runtime.block_on(fetcher.run());
        Ok(())
    })
}
