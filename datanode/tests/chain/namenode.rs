//! A fake leader that registers every datanode and sends the tasks that a test queues.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use nonpoison::Mutex;
use proto::v1;
use proto::v1::datanodes_server::{Datanodes, DatanodesServer};
use tls::{Acceptor, Credentials, KeyPair, KeyRefusal};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};
use types::{Code, NodeId};

use crate::fixture;

/// The reports that the fake leader has received, and the contents of its replies.
#[derive(Debug, Default)]
pub(crate) struct FakeLeaderState {
    pub(crate) term: u64,
    /// The id to assign to the first datanode.
    first_id: u64,
    ids: BTreeMap<Vec<u8>, u64>,
    pub(crate) tasks: BTreeMap<u64, Vec<v1::Task>>,
    pub(crate) results: Vec<v1::TaskResult>,
    pub(crate) bad: Vec<v1::BadReplica>,
    pub(crate) storages: BTreeMap<Vec<u8>, v1::StorageReport>,
    pub(crate) suspects: Vec<v1::SuspectReplica>,
    /// The volumes in the last heartbeat.
    pub(crate) volumes: Vec<v1::VolumeDetails>,
    /// The reply to `LocateStripe`, and the number of its calls.
    pub(crate) stripe: Option<v1::StripeLayout>,
    pub(crate) locates: usize,
    /// The block token keys.
    pub(crate) keys: Vec<v1::TokenKey>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct FakeLeaderService(pub(crate) Arc<Mutex<FakeLeaderState>>);

#[derive(Debug)]
pub(crate) struct FakeNamenode {
    pub(crate) address: SocketAddr,
    pub(crate) state: FakeLeaderService,
    /// The credentials for datanodes, if the namenode requires keys.
    pub(crate) credentials: Option<Credentials>,
    server_task: JoinHandle<()>,
}

impl FakeNamenode {
    pub(crate) async fn start() -> Self {
        Self::start_with(None).await
    }

    /// Starts a namenode that accepts only connections with the key of its datanodes.
    pub(crate) async fn start_with_keys() -> Self {
        Self::start_with(Some((KeyPair::generate(), KeyPair::generate()))).await
    }

    /// Starts a namenode, optionally with the key pairs of the cluster and of its datanodes.
    async fn start_with(keys: Option<(KeyPair, KeyPair)>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("an address");
        let state = FakeLeaderService::default();
        {
            let mut leader = state.0.lock();
            leader.term = 5;
            leader.first_id = if keys.is_some() { fixture::FIRST_KEYED } else { 1 };
            leader.keys = vec![fixture::key(1)];
        }
        let server = tonic::transport::Server::builder().add_service(DatanodesServer::new(state.clone()));
        let acceptor = keys.as_ref().map(|(cluster, node)| {
            let node_key = node.public();
            Acceptor::new(cluster, move |key| if key == node_key { Ok(()) } else { Err(KeyRefusal::Unknown) })
        });
        let server_task = tokio::spawn(async move {
            let result = match acceptor {
                None => server.serve_with_incoming(TcpListenerStream::new(listener)).await,
                Some(acceptor) => {
                    let accepted = tls::incoming(listener, acceptor).filter_map(|(_, accepted)| {
                        accepted.ok().filter(|accepted| accepted.client_key().is_some()).map(Ok::<_, std::io::Error>)
                    });
                    server.serve_with_incoming(accepted).await
                }
            };
            result.expect("serves");
        });
        let credentials = keys.map(|(cluster, key_pair)| Credentials { cluster_key: cluster.public(), key_pair });
        Self { address, state, credentials, server_task }
    }

    pub(crate) fn with_state<T>(&self, access: impl FnOnce(&mut FakeLeaderState) -> T) -> T {
        access(&mut self.state.0.lock())
    }
}

impl Drop for FakeNamenode {
    fn drop(&mut self) {
        self.server_task.abort();
    }
}

#[tonic::async_trait]
impl Datanodes for FakeLeaderService {
    async fn join(&self, _: Request<v1::JoinNodeRequest>) -> Result<Response<v1::JoinNodeReply>, Status> {
        Err(Status::unimplemented("its nodes have keys from the start"))
    }

    async fn register(&self, request: Request<v1::RegisterRequest>) -> Result<Response<v1::RegisterReply>, Status> {
        let request = request.into_inner();
        let mut leader = self.0.lock();
        let next_id = leader.ids.len() as u64 + leader.first_id;
        let id = *leader.ids.entry(request.storages[0].clone()).or_insert(next_id);
        Ok(Response::new(v1::RegisterReply {
            result: Some(v1::register_reply::Result::Node(id)),
            ..Default::default()
        }))
    }

    async fn locate_stripe(
        &self,
        _: Request<v1::LocateStripeRequest>,
    ) -> Result<Response<v1::LocateStripeReply>, Status> {
        let mut leader = self.0.lock();
        leader.locates += 1;
        let result = match &leader.stripe {
            Some(layout) => v1::locate_stripe_reply::Result::Layout(layout.clone()),
            None => v1::locate_stripe_reply::Result::Error(proto::error(Code::NoSuchBlock, "it is in no stripe")),
        };
        Ok(Response::new(v1::LocateStripeReply { result: Some(result) }))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Result<Response<v1::HeartbeatReply>, Status> {
        let request = request.into_inner();
        let mut leader = self.0.lock();
        leader.results.extend(request.results);
        leader.suspects.extend(request.suspects);
        leader.volumes = request.volumes;
        let bad_replica = |(storage, delta): (Vec<u8>, v1::ReplicaDelta)| {
            let is_bad = delta.kind == v1::replica_delta::Kind::Bad as i32;
            is_bad.then_some(v1::BadReplica { storage, block: delta.block, generation: delta.generation })
        };
        let deltas = request.deltas.into_iter();
        let deltas =
            deltas.flat_map(|volume| volume.deltas.into_iter().map(move |delta| (volume.storage.clone(), delta)));
        leader.bad.extend(deltas.filter_map(bad_replica));
        for report in request.storages {
            leader.storages.insert(report.storage.clone(), report);
        }
        let tasks = leader.tasks.remove(&request.node).unwrap_or_default();
        let reply = v1::HeartbeatReply {
            term: leader.term,
            leader: true,
            tasks,
            now: fixture::NOW.nanos(),
            ..Default::default()
        };
        Ok(Response::new(if leader.first_id == fixture::FIRST_KEYED {
            let derive_key = |key| fixture::own_key(NodeId::new(request.node), key);
            v1::HeartbeatReply { own_keys: leader.keys.iter().map(derive_key).collect(), ..reply }
        } else {
            v1::HeartbeatReply { keys: leader.keys.clone(), ..reply }
        }))
    }
}
