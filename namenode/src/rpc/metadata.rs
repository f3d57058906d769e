//! The metadata stream of a client, which carries operations and their replies. Replies may be out of order.
//!
//! The leader serves all operations. Any member serves a read-only stream from its own state, once that has reached the
//! leader's read index.
//!
//! One task owns each stream. It holds the operations until their users have a [turn](crate::clients::turns), starts those of a turn
//! together, and sends each reply as soon as it is ready. The operations in flight are bounded; at the limit, the stream is not read.

mod accounting;
mod admission;
mod conversions;
mod decode;
mod delegations;
mod disabled_users;
mod encryption;
mod feed_waits;
mod progress;
mod reads;
mod replies;
mod requests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use descriptors::DescriptorUse;
use futures::TryStreamExt as _;
use namespace::audit::AuditedOperation;
use namespace::command::{Principal, Request};
use namespace::identity::SessionOwner;
use namespace::query;
use namespace::view::ViewError;
use proto::v1::metadata_server;
use proto::{MessageStream, v1};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};
use tracing::debug;
use types::{BlockId, ClusterLevel, SessionId, StorageId};

use self::admission::WaitingCommands;
use self::progress::{MemberProgress, PROGRESS_INTERVAL};
use super::ServiceContext;
use super::access::Requester;
use crate::audit::{AuditRecord, AuditSource};
use crate::clients::stream_order::SessionStreams;
use crate::clients::turns::{StreamTurns, Turn};
use crate::readers::{QueryPart, QueryResults, TaggedQuery};
use crate::rpc::peer::RpcPeer;
use crate::state::raft::{EntryRequests, Leadership, ProposalResults, RaftRefusal};
use crate::usage::{RequestUsage, UsageBatch};
use crate::wire::{self, AuditedChange, RequestRefusal};

/// The number of operations in flight at which a stream is no longer read.
const MAX_IN_FLIGHT: usize = 8192;
/// The time that the log takes for one byte, at 500 MB/s. Large commands fill it sooner than the apply thread.
const COST_OF_BYTE: Duration = Duration::from_nanos(2);
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which an idle stream checks whether its key was revoked.
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sessions have owners from this level on.
const SESSION_OWNERS: ClusterLevel = ClusterLevel::new(2);

pub(super) struct MetadataService(pub(super) Arc<ServiceContext>);

#[tonic::async_trait]
impl metadata_server::Metadata for MetadataService {
    type StreamStream = MessageStream<v1::ReplyBatch>;

    async fn stream(
        &self,
        request: tonic::Request<Streaming<v1::OpBatch>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        if request.extensions().get::<RpcPeer>().is_some_and(|peer| peer.reserve.is_some())
            && let Err(error) = DescriptorUse::Client.check()
        {
            self.0.metrics.record_refused_stream();
            return Err(Status::unavailable(format!("the namenode has too many clients: {error}")));
        }
        Ok(Response::new(self.open(request.map(|batches| Box::pin(batches) as MessageStream<_>))))
    }
}

impl MetadataService {
    /// Starts the task of an admitted stream, and returns its replies.
    pub(super) fn open(&self, request: tonic::Request<MessageStream<v1::OpBatch>>) -> MessageStream<v1::ReplyBatch> {
        let (sender, receiver) = mpsc::channel(16);
        let (completion_tx, completion_rx) = mpsc::unbounded_channel();
        let requester = Requester::from_request(&request);
        let from = RpcPeer::source_of(&request);
        let stream_id = self.0.clients.next_stream.fetch_add(1, Ordering::Relaxed);
        let client = ClientStream {
            service: self.0.clone(),
            identity: StreamIdentity {
                requester,
                principal: None,
                refusal: None,
                session: None,
                is_foreign: false,
                from,
            },
            channel: StreamChannels { batches: request.into_inner(), replies: sender, completion_tx, completion_rx },
            work: InFlightOperations::default(),
            leadership: self.0.state.raft.watch(),
            term: 0,
            reads_only: false,
            level: ClusterLevel::FIRST,
            stream_id,
            turns: StreamTurns::new(self.0.clients.turns.clone(), stream_id),
            session_streams: None,
            changed: Arc::new(Notify::new()),
        };
        self.0.lifetime.tasks.spawn(client.run());
        Box::pin(ReceiverStream::new(receiver))
    }
}

/// A result that another thread sends to the stream's task. Their number is bounded by the operations in flight.
enum StreamCompletion {
    Updates {
        tags: Vec<u64>,
        result: Result<ProposalResults, RaftRefusal>,
    },
    Reads(QueryResults),
    /// The result of a job of the reader threads. `ReadsRefused` also ends one.
    QueryPart {
        user: u32,
        part: QueryPart,
    },
    ReadsRefused {
        tags: Vec<u64>,
        refusal: RaftRefusal,
    },
}

/// An operation that has no reply yet.
struct PendingOperation {
    operation: AuditedOperation,
    /// The principal on whose behalf it runs.
    principal: Option<Arc<Principal>>,
    usage: RequestUsage,
}

/// The reason why a stream ends.
enum StreamEnd {
    /// The client has disconnected, or does not read its replies.
    Disconnected,
    NotLeader,
    Status(Status),
}

/// The state of the task that serves one client stream.
struct ClientStream {
    service: Arc<ServiceContext>,
    identity: StreamIdentity,
    channel: StreamChannels,
    work: InFlightOperations,
    leadership: watch::Receiver<Leadership>,
    /// The term in which the stream was accepted.
    term: u64,
    /// Whether the stream carries only queries, which a follower may also serve.
    reads_only: bool,
    /// The highest cluster level that the client supports.
    level: ClusterLevel,
    /// The id that distinguishes this stream from others of the same session.
    stream_id: u64,
    turns: StreamTurns,
    /// Set with the session.
    session_streams: Option<Arc<SessionStreams>>,
    /// Notified when a watched inode has changed.
    changed: Arc<Notify>,
}

/// The sender of a stream, and the principal and session that it uses.
struct StreamIdentity {
    requester: Requester,
    /// The default principal. Operations that need permission checks are refused without one.
    principal: Option<Arc<Principal>>,
    /// Why the client may not act for the principal that it named, or for any.
    refusal: Option<RequestRefusal>,
    session: Option<SessionId>,
    /// Whether the client named a session that it does not own.
    is_foreign: bool,
    from: AuditSource,
}

/// The channels to the client, and the one on which results arrive.
struct StreamChannels {
    batches: MessageStream<v1::OpBatch>,
    replies: mpsc::Sender<Result<v1::ReplyBatch, Status>>,
    completion_tx: mpsc::UnboundedSender<StreamCompletion>,
    completion_rx: mpsc::UnboundedReceiver<StreamCompletion>,
}

/// The bookkeeping for operations that have no reply yet.
#[derive(Default)]
struct InFlightOperations {
    /// The number of operations that have been decoded and have no result.
    in_flight: usize,
    /// The commands that wait for a turn. They are dropped with the stream.
    commands: WaitingCommands,
    /// The pending operations, by tag.
    pending: HashMap<u64, PendingOperation>,
    /// The block and the surviving storages of each `NextGeneration`, by tag.
    renewals: BTreeMap<u64, (BlockId, Vec<StorageId>)>,
    /// The changes in each `CommitDeferred`, by its tag.
    deferred: HashMap<u64, Vec<AuditedChange>>,
    /// The entries that have yet to be sent to the audit log.
    audit_records: Vec<AuditRecord>,
    /// The queries that wait for an event.
    feed_waits: JoinSet<TaggedQuery>,
    /// The queries that wait for a turn, by user. They are dropped with the stream.
    waiting_queries: BTreeMap<u32, VecDeque<TaggedQuery>>,
    /// The answered operations that have yet to be added to the usage.
    usage: UsageBatch,
    reader_jobs: usize,
    /// Each proposal holds a clone until it completes.
    proposals: Arc<()>,
    /// The progress of this member at the last check, unless a reply was sent since.
    progress_while_silent: Option<MemberProgress>,
}

impl ClientStream {
    async fn run(mut self) {
        self.service.metrics.streams.inc();
        self.service.clients.watches.stream_opened(self.stream_id, self.changed.clone());
        let end = match self.handshake().await {
            Ok(()) => self.serve().await,
            Err(end) => end,
        };
        self.turns.pause_all();
        self.service.clients.locks.stream_closed(self.stream_id);
        self.service.clients.watches.stream_closed(self.stream_id);
        self.service.metrics.streams.dec();
        match end {
            StreamEnd::Disconnected => self.audit_pending().await,
            StreamEnd::NotLeader => {
                let batch = v1::ReplyBatch { not_leader: Some(self.service.not_leader()), ..Default::default() };
                // If the send fails, the client notices that the stream has closed.
                let _ = self.send(batch).await;
            }
            StreamEnd::Status(status) => {
                debug!(%status, "client refused");
                let _ = self.channel.replies.try_send(Err(status));
            }
        }
    }

    /// Handles the first batch: validates the hello, sends the welcome, and starts the batch's operations.
    async fn handshake(&mut self) -> Result<(), StreamEnd> {
        let batch = tokio::select! {
            () = self.service.lifetime.stop.cancelled() => return Err(StreamEnd::NotLeader),
            batch = tokio::time::timeout(HELLO_TIMEOUT, self.channel.batches.try_next()) => batch,
        };
        let batch = match batch {
            Ok(Ok(Some(batch))) => batch,
            Ok(Ok(None) | Err(_)) => return Err(StreamEnd::Disconnected),
            Err(_) => return Err(StreamEnd::Status(Status::deadline_exceeded("no hello received"))),
        };
        let Some(hello) = batch.hello else {
            return Err(StreamEnd::Status(Status::invalid_argument("the first batch has no hello")));
        };
        if hello.protocol != proto::PROTOCOL {
            let client_version = hello.protocol;
            let server_version = proto::PROTOCOL;
            let message = format!("protocol mismatch: the client uses {client_version}, the namenode {server_version}");
            return Err(StreamEnd::Status(Status::failed_precondition(message)));
        }
        let cluster = self.service.member.config.cluster;
        if !hello.cluster.is_empty() && hello.cluster != cluster.as_bytes() {
            return Err(StreamEnd::Status(Status::failed_precondition(format!("this is cluster {cluster}"))));
        }
        let principal = hello.principal.map(wire::principal).transpose();
        let principal = principal.map_err(|error| StreamEnd::Status(Status::invalid_argument(error.to_string())))?;
        self.level = ClusterLevel::reported(hello.level);
        let principal = principal.map(|claimed| self.identity.requester.acting_for(claimed)).transpose();
        match self.check_client_version().and(principal) {
            Ok(principal) => self.identity.principal = principal.map(Arc::new),
            // Each operation gets this error, because clients would retry a refused stream.
            Err(refusal) => self.identity.refusal = Some(refusal),
        }
        let leadership = *self.leadership.borrow_and_update();
        self.reads_only = hello.reads_only;
        if self.reads_only && hello.session != 0 {
            return Err(StreamEnd::Status(Status::invalid_argument("a read-only stream cannot have a session")));
        }
        if !(leadership.serving || self.reads_only && self.can_serve_reads(leadership)) {
            return Err(StreamEnd::NotLeader);
        }
        self.term = leadership.term;
        if hello.session != 0 {
            let session = SessionId::new(hello.session);
            match self.may_continue(session) {
                Ok(true) => self.adopt(session),
                Ok(false) => self.identity.is_foreign = true,
                Err(error) => return Err(StreamEnd::Status(Status::internal(error.to_string()))),
            }
        }
        let settings = self.service.member.settings.current();
        let defaults = v1::Defaults {
            replication: u32::from(settings.files.replication),
            block_size: settings.files.block_size.get(),
            inline_max: settings.effective_inline_max().get(),
            min_replicas: u32::from(settings.min_replicas_of(settings.files.replication)),
            session_timeout_ms: u64::try_from(settings.sessions.session_timeout.as_millis()).unwrap_or(u64::MAX),
            durability: settings.files.durability.name().to_owned(),
            spread: wire::spread_of(Some(settings.datanodes.placement.policy())).into(),
            trash_ms: u64::try_from(settings.removal.trash_expiry.as_millis()).unwrap_or(u64::MAX),
        };
        let cluster = cluster.as_bytes().to_vec();
        let level = self.service.state.progress.level.get().get();
        let ranges = self.identity.requester.acts_for().iter();
        let acts_for = ranges.map(|range| v1::UidRange { first: range.first, last: range.last }).collect();
        let may_encrypt = self.service.keyring.may_encrypt();
        let welcome = v1::Welcome { cluster, term: self.term, defaults: Some(defaults), level, acts_for, may_encrypt };
        self.send(v1::ReplyBatch { welcome: Some(welcome), ..Default::default() }).await?;
        self.handle_batch(batch.ops).await
    }

    async fn serve(&mut self) -> StreamEnd {
        let mut key_checks = tokio::time::interval(KEY_CHECK_INTERVAL);
        let mut progress_checks = tokio::time::interval(PROGRESS_INTERVAL);
        progress_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let has_key = self.identity.requester.has_key();
        loop {
            if let Err(end) = self.use_ready_turns().await {
                return end;
            }
            let is_full = self.is_full();
            let result = tokio::select! {
                () = self.service.lifetime.stop.cancelled() => Err(StreamEnd::NotLeader),
                _ = key_checks.tick(), if has_key => self.check_key(),
                _ = progress_checks.tick(), if self.is_waiting() => self.report_progress().await,
                () = self.changed.notified() => self.send_changes().await,
                Some(query) = self.work.feed_waits.join_next() => self.resume_feed_read(query).await,
                changed = self.leadership.changed() => self.check_leadership(changed.is_ok()),
                completion = self.channel.completion_rx.recv() => match completion {
                    Some(completion) => self.handle_completions(completion).await,
                    None => Err(StreamEnd::Disconnected),
                },
                turn = self.turns.next() => self.use_turn(turn).await,
                batch = self.channel.batches.try_next(), if !is_full => match batch {
                    Ok(Some(batch)) if batch.hello.is_some() => {
                        Err(StreamEnd::Status(Status::invalid_argument("duplicate hello")))
                    }
                    Ok(Some(batch)) => self.handle_batch(batch.ops).await,
                    // Operations in flight may still take effect, but get no reply.
                    Ok(None) | Err(_) => Err(StreamEnd::Disconnected),
                },
            };
            if let Err(end) = result {
                return end;
            }
        }
    }

    /// Returns whether a leader is known to provide the read index, and the state is formatted.
    fn can_serve_reads(&self, leadership: Leadership) -> bool {
        leadership.leader != 0 && self.service.state.progress.formatted.load(Ordering::Acquire)
    }

    /// Ends the stream if its term is over or Raft has stopped, so that the client reconnects. A read-only stream
    /// survives a change of term.
    fn check_leadership(&mut self, is_running: bool) -> Result<(), StreamEnd> {
        let leadership = *self.leadership.borrow_and_update();
        if is_running && self.reads_only {
            return Ok(());
        }
        if is_running && leadership.serving && leadership.term == self.term {
            Ok(())
        } else {
            Err(StreamEnd::NotLeader)
        }
    }

    /// Ends the stream if its key was revoked or its rights have changed. The next stream gets the new rights.
    fn check_key(&self) -> Result<(), StreamEnd> {
        if self.service.clients.access.is_current(&self.identity.requester) {
            return Ok(());
        }
        Err(StreamEnd::Status(Status::permission_denied(
            "the rights of this client's key have changed, or it was revoked",
        )))
    }

    fn adopt(&mut self, session: SessionId) {
        self.service.clients.sessions.touch(session);
        self.service.clients.locks.adopt(session, self.stream_id);
        self.service.clients.watches.adopt(session, self.stream_id);
        self.session_streams = Some(self.service.clients.stream_order.join(session));
        self.identity.session = Some(session);
    }

    /// Returns the owner of a new session, if it is known and the cluster level can store it.
    fn session_owner(&self) -> Option<SessionOwner> {
        self.identity.requester.owner().filter(|_| self.service.state.progress.level.get() >= SESSION_OWNERS)
    }

    /// Returns whether the requester owns a session, which it may have opened under an earlier leader.
    fn may_continue(&self, session: SessionId) -> Result<bool, ViewError> {
        if self.service.state.progress.level.get() < SESSION_OWNERS {
            return Ok(true);
        }
        let owner = query::owner_of(&*self.service.state.store, session)?;
        self.service.clients.access.may_continue(&self.identity.requester, owner)
    }

    /// Proposes updates in order, with one proposal for each log entry that they need.
    fn propose(&self, updates: Vec<(u64, Request)>, turn: &Arc<Turn>) {
        let (all_tags, requests): (Vec<_>, Vec<_>) = updates.into_iter().unzip();
        let mut all_tags = all_tags.into_iter();
        for requests in EntryRequests::split(requests) {
            let tags = all_tags.by_ref().take(requests.as_slice().len()).collect();
            let completion_tx = self.channel.completion_tx.clone();
            let proposal = self.work.proposals.clone();
            let turn = Arc::clone(turn);
            let log_cost = COST_OF_BYTE * u32::try_from(requests.bytes()).unwrap_or(u32::MAX);
            let on_complete = move |result: Result<ProposalResults, RaftRefusal>| {
                turn.record(0, result.as_ref().ok().map(|results| results.cost + log_cost));
                drop((proposal, turn));
                // The send fails only if the stream has ended.
                let _ = completion_tx.send(StreamCompletion::Updates { tags, result });
            };
            self.service.state.raft.propose(requests, Box::new(on_complete));
        }
    }
}
