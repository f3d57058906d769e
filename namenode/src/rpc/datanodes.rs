//! The service for datanodes: joining, registration, heartbeats and stripe lookups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::command::{Command, RegisterDatanode, Reply};
use namespace::identity;
use namespace::query;
use namespace::row::BlockLocation;
use namespace::stripe::Stripe;
use namespace::view::ViewError;
use proto::{WireError, v1};
use tls::PublicKey;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use types::token::Right;
use types::{BlockId, ClusterLevel, Code, ErrorKind, GenStamp, NodeId, StorageId, Timestamp};

use super::ServiceContext;
use super::access::Requester;
use crate::clock::{ClockSource, system_time};
use crate::datanodes::{Heartbeat, racks};
use crate::diagnostics::HeartbeatReport;
use crate::leader::{CopyBudget, LeaderEvent};
use crate::rpc::jobs::NOT_FINALIZED;
use crate::rpc::peer::RpcPeer;
use crate::state::raft::RaftRefusal;
use crate::wire;

/// The maximum number of results and damage reports in one heartbeat.
const MAX_RESULTS: usize = 10_000;

pub(super) struct DatanodeService(pub(super) Arc<ServiceContext>);

#[tonic::async_trait]
impl v1::datanodes_server::Datanodes for DatanodeService {
    async fn join(&self, request: Request<v1::JoinNodeRequest>) -> Result<Response<v1::JoinNodeReply>, Status> {
        let from = RpcPeer::source_of(&request);
        let requester = Requester::from_request(&request);
        let subject =
            if let Requester::Invited { name, .. } = &requester { format!("node {name}") } else { String::new() };
        let result = super::identities::join(&self.0, &requester, request.get_ref()).await;
        self.0.audit_operator(from, String::new(), "JoinNode", subject, result).await.map(Response::new)
    }

    async fn register(&self, request: Request<v1::RegisterRequest>) -> Result<Response<v1::RegisterReply>, Status> {
        // A datanode without its own key is identified by its volumes.
        let key_identity = match Requester::from_request(&request) {
            Requester::Datanode { node, .. } => RpcPeer::key_of(&request).map(|key| (key, node)),
            _ => None,
        };
        let peer = request.extensions().get::<RpcPeer>().cloned();
        let node = NodeId::new(request.get_ref().node);
        let result = match self.register_node(request.into_inner(), key_identity).await {
            Ok(node) => {
                self.0.leader.orders.resend_checks(node);
                v1::register_reply::Result::Node(node.get())
            }
            Err(error) => v1::register_reply::Result::Error(self.record_refusal(peer, node, error)),
        };
        Ok(Response::new(v1::RegisterReply { result: Some(result), namenodes: self.namenode_addresses() }))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Result<Response<v1::HeartbeatReply>, Status> {
        let leadership = self.0.state.raft.leadership();
        let mut reply = v1::HeartbeatReply { term: leadership.term, leader: leadership.serving, ..Default::default() };
        let key = RpcPeer::key_of(&request);
        let requester = Requester::from_request(&request);
        let peer = request.extensions().get::<RpcPeer>().cloned();
        let request = request.into_inner();
        let node = NodeId::new(request.node);
        let stopping = request.stopping;
        let log_position = request.log_position;
        if !requester.is_datanode(node) {
            // The datanode claims the id of another one, or has none yet.
            reply.unknown = leadership.serving;
            reply.namenodes = self.namenode_addresses();
            return Ok(Response::new(reply));
        }
        let result = self.handle_heartbeat(request, key, leadership.serving, &mut reply.heard);
        // A state that was rolled back may not know the datanode.
        if leadership.serving && result.is_ok() {
            reply.log_position = super::rollback::check(&self.0, node, log_position).await;
        }
        match result {
            Ok(true) if leadership.serving && !stopping => {
                (reply.want_digests, reply.want_pages) = self.0.leader.inventories.requests_for(node);
                let settings = &self.0.member.config.settings;
                reply.tasks = self.0.leader.orders.dispatch(
                    node,
                    CopyBudget {
                        copies: settings.repair.copies_per_node,
                        bytes: settings.repair.copy_bytes_per_node,
                        timeout: settings.repair.copy_timeout,
                    },
                );
                self.0.metrics.record_dispatch(&reply.tasks);
                reply.tasks.iter_mut().for_each(|task| self.sign_order(task));
                reply.neighbor = self.0.datanodes.neighbor(node).unwrap_or_default();
                reply.now = self.0.now().nanos();
                reply.level = self.0.state.progress.level.get().get();
                let key = if let Requester::Datanode { .. } = requester { key } else { self.0.datanodes.key_of(node) };
                match key {
                    Some(key) => reply.own_keys = self.0.datanodes.tokens.keys_of(key),
                    None => reply.keys = self.0.datanodes.tokens.keys(),
                }
            }
            Ok(true) => {}
            // A follower may simply not have applied the registration yet.
            Ok(false) => reply.unknown = leadership.serving,
            Err(error) => reply.error = Some(self.record_refusal(peer, node, error)),
        }
        reply.namenodes = self.namenode_addresses();
        Ok(Response::new(reply))
    }

    async fn locate_stripe(
        &self,
        request: Request<v1::LocateStripeRequest>,
    ) -> Result<Response<v1::LocateStripeReply>, Status> {
        let requester = Requester::from_request(&request);
        let v1::LocateStripeRequest { cluster, node, block } = request.into_inner();
        let node = NodeId::new(node);
        let block = self
            .check_cluster(&cluster)
            .and_then(|()| proto::block_id(block, "LocateStripeRequest.block").map_err(invalid_argument));
        let layout = match block {
            Ok(block) if requester.is_datanode(node) => {
                self.0.read(move |service| locate_layout(service, block, node)).await?
            }
            Ok(_) => Err(proto::error(Code::Denied, format!("the caller is not {node}"))),
            Err(error) => Err(error),
        };
        let result =
            layout.map_or_else(v1::locate_stripe_reply::Result::Error, v1::locate_stripe_reply::Result::Layout);
        Ok(Response::new(v1::LocateStripeReply { result: Some(result) }))
    }
}

/// Returns the stripe of a block with the tokens to read it, if the datanode holds some of its parity.
fn locate_layout(
    service: &ServiceContext,
    block: BlockId,
    node: NodeId,
) -> Result<Result<v1::StripeLayout, v1::Error>, ViewError> {
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let stripe = query::block(&state, block)?.map(|row| Stripe::of_block(&state, &row)).transpose()?.flatten();
    let Some(stripe) = stripe.filter(|stripe| stripe.decoders().any(|location| location.node == node)) else {
        return Ok(Err(proto::error(Code::NoSuchBlock, format!("{node} holds no parity of {block}"))));
    };
    let mut layout = wire::stripe_layout(&stripe, &service.datanodes.health_facts(), &service.datanodes);
    wire::sign_layout(&mut layout, &service.datanodes);
    Ok(Ok(layout))
}

fn invalid_argument(error: WireError) -> v1::Error {
    proto::error(Code::InvalidArgument, error)
}

impl DatanodeService {
    /// Returns the addresses of all namenodes. Followers send them too, so that a datanode can discover the leader.
    fn namenode_addresses(&self) -> Vec<String> {
        self.0.member.roster.member_addresses().iter().map(ToString::to_string).collect()
    }

    /// Records a persistent refusal for operators, and returns it.
    fn record_refusal(&self, peer: Option<RpcPeer>, node: NodeId, error: v1::Error) -> v1::Error {
        if let Some(peer) = peer.filter(|_| error.typed_code().kind() != ErrorKind::Retry) {
            let node = Some(node).filter(|node| self.0.datanodes.is_registered_at(*node, ""));
            self.0.clients.access.refused.record(peer.address.ip(), node, &error.message, Instant::now());
        }
        error
    }

    /// Adds the tokens that an order needs to access blocks on other datanodes.
    fn sign_order(&self, task: &mut v1::Task) {
        let now = self.0.now();
        let sign = |block, generation, field, sources: &[v1::Location]| {
            let block = (proto::block_id(block, field).ok()?, GenStamp::new(generation));
            self.0.datanodes.sign(block, Right::Copy, sources.iter().map(|source| NodeId::new(source.node)), now)
        };
        match &mut task.kind {
            Some(v1::task::Kind::Copy(copy)) => {
                copy.token = sign(copy.block, copy.generation, "CopyReplica.block", &copy.sources);
            }
            Some(v1::task::Kind::Gather(gather)) => {
                for piece in &mut gather.pieces {
                    piece.token = sign(piece.block, piece.generation, "GatherPiece.block", &piece.sources);
                }
            }
            Some(v1::task::Kind::EncodeStripe(task)) => {
                wire::sign_encoding(task, &self.0.datanodes, self.0.state.progress.level.get())
            }
            Some(v1::task::Kind::CheckStripe(v1::CheckStripe { layout: Some(layout), .. })) => {
                wire::sign_layout(layout, &self.0.datanodes);
            }
            _ => {}
        }
    }

    fn check_cluster(&self, cluster: &[u8]) -> Result<(), v1::Error> {
        let expected = self.0.member.config.cluster;
        if cluster == expected.as_bytes() {
            return Ok(());
        }
        Err(proto::error(
            Code::Incompatible,
            format!("this is cluster {expected}, but the datanode belongs to another"),
        ))
    }

    /// Registers a datanode. `key_identity` has its own key, if any, and the id under which that key is already registered.
    async fn register_node(
        &self,
        request: v1::RegisterRequest,
        key_identity: Option<(PublicKey, Option<NodeId>)>,
    ) -> Result<NodeId, v1::Error> {
        self.check_cluster(&request.cluster)?;
        if !self.0.state.raft.leadership().serving {
            let leader = self.0.not_leader().leader;
            return Err(proto::error(Code::NotLeader, format!("the leader is at {leader:?}")));
        }
        let mut node = wire::node_row(request).map_err(invalid_argument)?;
        if let Some((_, Some(registered_id))) = key_identity {
            // The key determines the id, not the request: another process may have a copy of the key.
            node.id = registered_id;
        }
        node.rack = racks::resolve_datanode(&self.0.datanodes.racks, &node.host, &node.transfer, node.rack).await;
        let host = node.host.clone();
        let transfer = node.transfer.clone();
        if let Some((id, address)) = self.0.datanodes.detect_duplicate(&node) {
            let reason = format!(
                "{id} is already active at {address}; is this a copy of its disk or key? If not, it can register \
                     shortly"
            );
            return Err(proto::error(Code::Busy, reason));
        }
        let key = key_identity.map(|(key, _)| identity::PublicKey::from_bytes(*key.as_bytes()));
        match self.0.propose(vec![Command::RegisterDatanode(RegisterDatanode { node, key })]).await {
            Ok(results) => match results.outcomes.into_iter().next() {
                Some(Ok(Reply::Node { node })) => {
                    info!(%node, host, transfer, "datanode registered");
                    Ok(node)
                }
                Some(Err(error)) => {
                    warn!(host, transfer, %error, "datanode registration refused");
                    Err(error.rejection().into())
                }
                other => Err(proto::error(Code::Io, format!("unexpected reply to the registration: {other:?}"))),
            },
            Err(RaftRefusal::NotLeader) => Err(proto::error(Code::NotLeader, "leadership was lost during the request")),
            Err(RaftRefusal::Busy) => Err(proto::error(Code::Busy, "too many requests in progress")),
            Err(RaftRefusal::Unknown) => Err(proto::error(Code::Unknown, "the leader changed during the request")),
            Err(RaftRefusal::NotFinalized) => Err(proto::error(Code::NotSupported, NOT_FINALIZED)),
        }
    }

    /// Validates and records a heartbeat and, on the leader, forwards its reports to the background tasks. Returns
    /// `false` if the datanode must register again.
    fn handle_heartbeat(
        &self,
        request: v1::HeartbeatRequest,
        key: Option<PublicKey>,
        is_leader: bool,
        acks: &mut Vec<v1::StorageHeard>,
    ) -> Result<bool, v1::Error> {
        self.check_cluster(&request.cluster)?;
        if request.results.len() + request.bad.len() + request.suspects.len() > MAX_RESULTS {
            return Err(proto::error(Code::TooLarge, "too many results in one heartbeat"));
        }
        let heartbeat = Heartbeat { key, ..wire::heartbeat(&request).map_err(invalid_argument)? };
        let node = heartbeat.node;
        let clock = (request.clock != 0).then(|| Timestamp::from_nanos(request.clock));
        let level = ClusterLevel::reported(request.level);
        let instance = request.instance;
        let version = &request.version;
        let unreachable = &request.unreachable;
        let interval = Duration::from_millis(request.interval_ms);
        let stopping = request.stopping;
        let report = HeartbeatReport {
            instance,
            clock,
            version,
            level,
            unreachable,
            interval,
            stopping,
            busy_ms: request.busy_ms,
        };
        if self.0.datanodes.is_registered_at(node, &heartbeat.transfer) {
            self.0.datanodes.diagnostics.record(node, report, Instant::now(), system_time());
            self.0.datanodes.wall_clock.record(ClockSource::Datanode(node), request.clock);
            let traffic = [heartbeat.reads.bytes, heartbeat.writes.bytes];
            self.0.metrics.usage.history.lock().record_traffic(node, instance, traffic, Instant::now());
        }
        let required_level = self.0.state.progress.level.get();
        if level < required_level {
            let reason =
                format!("its program supports cluster level {level}, but the cluster has {required_level}: upgrade it");
            return Err(proto::error(Code::Incompatible, reason));
        }
        let (results, unknown_reports): (Vec<_>, Vec<_>) = request
            .results
            .into_iter()
            .partition(|result| result.task.as_ref().is_some_and(|task| task.kind.is_some()));
        let results =
            results.into_iter().map(wire::task_outcome).collect::<Result<Vec<_>, _>>().map_err(invalid_argument)?;
        let bad_replicas =
            request.bad.into_iter().map(wire::bad_replica).collect::<Result<Vec<_>, _>>().map_err(invalid_argument)?;
        let suspects =
            request.suspects.into_iter().map(wire::suspect).collect::<Result<Vec<_>, _>>().map_err(invalid_argument)?;
        let batches = wire::deltas(request.deltas, request.instance).map_err(invalid_argument)?;
        let unknown_reports = unknown_reports.len()
            + batches.iter().flat_map(|batch| &batch.deltas).filter(|delta| delta.is_none()).count();
        self.0.metrics.losses.unknown_reports.inc_by(unknown_reports as u64);
        let digests =
            request.digests.iter().map(wire::digests).collect::<Result<Vec<_>, _>>().map_err(invalid_argument)?;
        let pages =
            request.pages.into_iter().map(wire::page).collect::<Result<Vec<_>, _>>().map_err(invalid_argument)?;
        let storages: Vec<StorageId> = heartbeat.storages.iter().map(|report| report.storage).collect();
        let is_own = |storage: &StorageId| storages.contains(storage);
        if !self.0.datanodes.handle_heartbeat(heartbeat) {
            return Ok(false);
        }
        if is_leader {
            let is_foreign = |outcome: &wire::TaskOutcome| matches!(outcome, wire::TaskOutcome::Checked { replica, .. } if !is_own(&replica.storage));
            let results = results.into_iter().filter(|outcome| !is_foreign(outcome));
            let results = results.inspect(|outcome| self.0.leader.orders.free_slot(node, outcome));
            let results = results.map(|outcome| LeaderEvent::Result { node, outcome });
            let bad_replicas =
                bad_replicas.into_iter().filter(|replica| is_own(&replica.storage)).map(LeaderEvent::Bad);
            for event in results.chain(bad_replicas).chain(suspects.into_iter().map(LeaderEvent::Suspected)) {
                // If the queue is full the event is dropped, and the tasks rediscover it.
                let queue = if event.is_urgent() { &self.0.urgent_events } else { &self.0.events };
                if queue.try_send(event).is_err() {
                    self.0.metrics.losses.events.inc();
                }
            }
            for batch in batches.iter().filter(|batch| is_own(&batch.storage)) {
                let location = BlockLocation { node, storage: batch.storage };
                let enqueue = |delta| self.0.events.try_send(LeaderEvent::Changed { location, delta }).is_ok();
                let next = self.0.leader.inventories.record_changes(node, batch, enqueue);
                acks.push(v1::StorageHeard { storage: batch.storage.as_bytes().to_vec(), next });
            }
            for (storage, digests) in digests.into_iter().filter(|(storage, _)| is_own(storage)) {
                self.0.leader.inventories.record_digests(storage, digests);
            }
            for ((storage, bucket), page) in pages.into_iter().filter(|((storage, _), _)| is_own(storage)) {
                // If the queue is full, the page is requested again.
                let _ = self.0.events.try_send(LeaderEvent::Listed { storage, bucket, page });
            }
        }
        Ok(true)
    }
}
