//! A leader that takes every datanode and hands out the tasks that a test gives it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use nonpoison::Mutex;
use proto::v1;
use proto::v1::datanodes_server::{Datanodes, DatanodesServer};
use tls::{Acceptor, Credentials, KeyPair, Refusal};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};
use types::{Code, NodeId};

use crate::bench;

#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) term: u64,
    /// The number of the first datanode.
    first: u64,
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
    /// Of block tokens.
    pub(crate) keys: Vec<v1::TokenKey>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct State(pub(crate) Arc<Mutex<Seen>>);

#[derive(Debug)]
pub(crate) struct Namenode {
    pub(crate) address: SocketAddr,
    pub(crate) state: State,
    /// Of its datanodes, if it requires keys.
    pub(crate) credentials: Option<Credentials>,
    serving: JoinHandle<()>,
}

impl Namenode {
    pub(crate) async fn start() -> Self {
        Self::start_with(None).await
    }

    /// One that admits nobody but its datanodes.
    pub(crate) async fn start_with_keys() -> Self {
        Self::start_with(Some((KeyPair::generate(), KeyPair::generate()))).await
    }

    /// With the key pairs of the cluster and of its datanodes.
    async fn start_with(keys: Option<(KeyPair, KeyPair)>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("an address");
        let state = State::default();
        {
            let mut seen = state.0.lock();
            seen.term = 5;
            seen.first = if keys.is_some() { bench::FIRST_KEYED } else { 1 };
            seen.keys = vec![bench::key(1)];
        }
        let server = tonic::transport::Server::builder().add_service(DatanodesServer::new(state.clone()));
        let acceptor = keys.as_ref().map(|(cluster, node)| {
            let known = node.public();
            Acceptor::new(cluster, move |key| if key == known { Ok(()) } else { Err(Refusal::Unknown) })
        });
        let serving = tokio::spawn(async move {
            let served = match acceptor {
                None => server.serve_with_incoming(TcpListenerStream::new(listener)).await,
                Some(acceptor) => {
                    let accepted = tls::incoming(listener, acceptor).filter_map(|(_, accepted)| {
                        accepted.ok().filter(|accepted| accepted.client_key().is_some()).map(Ok::<_, std::io::Error>)
                    });
                    server.serve_with_incoming(accepted).await
                }
            };
            served.expect("serves");
        });
        let credentials = keys.map(|(cluster, key_pair)| Credentials { cluster_key: cluster.public(), key_pair });
        Self { address, state, credentials, serving }
    }

    pub(crate) fn seen<T>(&self, look: impl FnOnce(&mut Seen) -> T) -> T {
        look(&mut self.state.0.lock())
    }
}

impl Drop for Namenode {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

#[tonic::async_trait]
impl Datanodes for State {
    async fn join(&self, _: Request<v1::JoinNodeRequest>) -> Result<Response<v1::JoinNodeReply>, Status> {
        Err(Status::unimplemented("its nodes have keys from the start"))
    }

    async fn register(&self, request: Request<v1::RegisterRequest>) -> Result<Response<v1::RegisterReply>, Status> {
        let request = request.into_inner();
        let mut seen = self.0.lock();
        let next = seen.ids.len() as u64 + seen.first;
        let id = *seen.ids.entry(request.storages[0].clone()).or_insert(next);
        Ok(Response::new(v1::RegisterReply {
            result: Some(v1::register_reply::Result::Node(id)),
            ..Default::default()
        }))
    }

    async fn locate_stripe(
        &self,
        _: Request<v1::LocateStripeRequest>,
    ) -> Result<Response<v1::LocateStripeReply>, Status> {
        let mut seen = self.0.lock();
        seen.locates += 1;
        let result = match &seen.stripe {
            Some(layout) => v1::locate_stripe_reply::Result::Layout(layout.clone()),
            None => v1::locate_stripe_reply::Result::Error(proto::error(Code::NoSuchBlock, "it is in no stripe")),
        };
        Ok(Response::new(v1::LocateStripeReply { result: Some(result) }))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Result<Response<v1::HeartbeatReply>, Status> {
        let request = request.into_inner();
        let mut seen = self.0.lock();
        seen.results.extend(request.results);
        seen.suspects.extend(request.suspects);
        seen.volumes = request.volumes;
        let bad = |(storage, delta): (Vec<u8>, v1::ReplicaDelta)| {
            let is_bad = delta.kind == v1::replica_delta::Kind::Bad as i32;
            is_bad.then_some(v1::BadReplica { storage, block: delta.block, generation: delta.generation })
        };
        let deltas = request.deltas.into_iter();
        let deltas = deltas.flat_map(|of| of.deltas.into_iter().map(move |delta| (of.storage.clone(), delta)));
        seen.bad.extend(deltas.filter_map(bad));
        for report in request.storages {
            seen.storages.insert(report.storage.clone(), report);
        }
        let tasks = seen.tasks.remove(&request.node).unwrap_or_default();
        let reply =
            v1::HeartbeatReply { term: seen.term, leader: true, tasks, now: bench::NOW.nanos(), ..Default::default() };
        Ok(Response::new(if seen.first == bench::FIRST_KEYED {
            let own = |key| bench::own_key(NodeId::new(request.node), key);
            v1::HeartbeatReply { own_keys: seen.keys.iter().map(own).collect(), ..reply }
        } else {
            v1::HeartbeatReply { keys: seen.keys.clone(), ..reply }
        }))
    }
}
