//! The stream of a client: operations up, replies down, in any order.
//!
//! The leader answers everything. A stream that is for reads alone is answered by any member: from a state of its own, once
//! the leader has told how far that must be.
//!
//! One task owns a stream. It proposes the updates of a batch together and asks for its reads together, and sends every
//! reply as soon as it is there. What a client may have under way is bounded; past that its stream is not read.

mod decode;
mod delegations;
mod replies;
mod requests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use namespace::audit::AuditedOperation;
use namespace::command::{
    Command, CompleteUpload, CreateUpload, Principal, Publish, PutInline, PutPart, Request, SetXattr,
};
use namespace::identity::SessionOwner;
use namespace::query;
use namespace::view::ViewError;
use proto::v1;
use proto::v1::metadata_server;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};
use tracing::debug;
use types::{BlockId, ClusterLevel, SessionId, StorageId};

use super::Service;
use super::access::Requester;
use crate::audit::{AuditSource, Entry};
use crate::queries::Query;
use crate::readers::{Job, QueryResults};
use crate::rpc::peer::Peer;
use crate::state::raft::{Answers, ENTRY_BYTES, ENTRY_REQUESTS, Leadership, Refusal};
use crate::wire::{self, AuditedChange, Refused};

/// Operations of one stream that are not answered yet; past it the stream is not read.
const UNDER_WAY: usize = 8192;
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// How soon the idle stream of a revoked key ends.
const KEY_CHECK: Duration = Duration::from_secs(1);

/// Sessions have owners from this level on.
const SESSION_OWNERS: ClusterLevel = ClusterLevel::new(2);

pub(super) struct Metadata(pub(super) Arc<Service>);

#[tonic::async_trait]
impl metadata_server::Metadata for Metadata {
    type StreamStream = ReceiverStream<Result<v1::ReplyBatch, Status>>;

    async fn stream(
        &self,
        request: tonic::Request<Streaming<v1::OpBatch>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let (sender, receiver) = mpsc::channel(16);
        let (done, answers) = mpsc::unbounded_channel();
        let requester = Requester::of(&request);
        let from = Peer::source_of(&request);
        let client = Client {
            service: self.0.clone(),
            identity: StreamIdentity {
                requester,
                principal: None,
                refused: None,
                session: None,
                is_foreign: false,
                from,
            },
            channel: Channel { batches: request.into_inner(), replies: sender, done, answers },
            work: Work::default(),
            leadership: self.0.state.raft.watch(),
            term: 0,
            reads_only: false,
            level: ClusterLevel::FIRST,
            number: self.0.clients.next_stream.fetch_add(1, Ordering::Relaxed),
            changed: Arc::new(Notify::new()),
        };
        self.0.lifetime.tasks.spawn(client.run());
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

/// Answers on their way from the threads to the stream. Their number is bounded by what is under way.
enum Done {
    Updates { tags: Vec<u64>, result: Result<Answers, Refusal> },
    Reads(QueryResults),
    ReadsRefused { tags: Vec<u64>, refusal: Refusal },
}

/// An operation that is not answered yet.
struct PendingRequest {
    operation: AuditedOperation,
    since: Instant,
    /// On whose behalf.
    principal: Option<Arc<Principal>>,
}

/// Why a stream ends.
enum End {
    /// The client has left, or does not read.
    Gone,
    NotLeader,
    Status(Status),
}

struct Client {
    service: Arc<Service>,
    identity: StreamIdentity,
    channel: Channel,
    work: Work,
    leadership: watch::Receiver<Leadership>,
    /// The term that the client was welcomed in.
    term: u64,
    /// Queries alone, which this member answers whether it leads or not.
    reads_only: bool,
    /// The highest that the client supports.
    level: ClusterLevel,
    /// Told apart from other streams of the same session.
    number: u64,
    /// Something that the client watches has changed.
    changed: Arc<Notify>,
}

/// Who sends the operations of a stream, and for whom.
struct StreamIdentity {
    requester: Requester,
    /// On whose behalf; without one, nothing that the namespace decides is asked of it.
    principal: Option<Arc<Principal>>,
    /// Why the client may not act for the principal that it named.
    refused: Option<Refused>,
    session: Option<SessionId>,
    /// The session that the client named is not its own.
    is_foreign: bool,
    from: AuditSource,
}

/// What comes from the client and goes to it.
struct Channel {
    batches: Streaming<v1::OpBatch>,
    replies: mpsc::Sender<Result<v1::ReplyBatch, Status>>,
    done: mpsc::UnboundedSender<Done>,
    answers: mpsc::UnboundedReceiver<Done>,
}

/// Operations that are not answered yet.
#[derive(Default)]
struct Work {
    under_way: usize,
    /// By the tags of the replies.
    pending: HashMap<u64, PendingRequest>,
    /// The blocks whose next generation is being asked for, with the storages that are left, by the tags of the questions.
    renewals: BTreeMap<u64, (BlockId, Vec<StorageId>)>,
    /// The changes in each `CommitDeferred`, by its tag.
    deferred: HashMap<u64, Vec<AuditedChange>>,
    /// What is to have a line in the audit log.
    audited: Vec<Entry>,
}

impl Client {
    async fn run(mut self) {
        self.service.metrics.streams.inc();
        self.service.clients.watches.stream_began(self.number, self.changed.clone());
        let end = match self.greet().await {
            Ok(()) => self.converse().await,
            Err(end) => end,
        };
        self.service.clients.locks.stream_ended(self.number);
        self.service.clients.watches.stream_ended(self.number);
        self.service.metrics.streams.dec();
        match end {
            End::Gone => self.audit_unanswered().await,
            End::NotLeader => {
                let batch = v1::ReplyBatch { not_leader: Some(self.service.not_leader()), ..Default::default() };
                // A client that does not read finds out by itself.
                let _ = self.send(batch).await;
            }
            End::Status(status) => {
                debug!(%status, "client refused");
                let _ = self.channel.replies.try_send(Err(status));
            }
        }
    }

    /// The first batch: who the client is, and whether this is the place for it.
    async fn greet(&mut self) -> Result<(), End> {
        let batch = tokio::select! {
            () = self.service.lifetime.stop.cancelled() => return Err(End::NotLeader),
            batch = tokio::time::timeout(HELLO_TIMEOUT, self.channel.batches.message()) => batch,
        };
        let batch = match batch {
            Ok(Ok(Some(batch))) => batch,
            Ok(Ok(None) | Err(_)) => return Err(End::Gone),
            Err(_) => return Err(End::Status(Status::deadline_exceeded("no hello received"))),
        };
        let Some(hello) = batch.hello else {
            return Err(End::Status(Status::invalid_argument("the first batch has no hello")));
        };
        if hello.protocol != proto::PROTOCOL {
            let theirs = hello.protocol;
            let ours = proto::PROTOCOL;
            let message = format!("protocol mismatch: the client uses {theirs}, the namenode {ours}");
            return Err(End::Status(Status::failed_precondition(message)));
        }
        let cluster = self.service.member.config.cluster;
        if !hello.cluster.is_empty() && hello.cluster != cluster.as_bytes() {
            return Err(End::Status(Status::failed_precondition(format!("this is cluster {cluster}"))));
        }
        let principal = hello.principal.map(wire::principal).transpose();
        let principal = principal.map_err(|error| End::Status(Status::invalid_argument(error.to_string())))?;
        match principal.map(|named| self.identity.requester.acting_for(named)).transpose() {
            Ok(principal) => self.identity.principal = principal.map(Arc::new),
            // Each operation is answered so, because clients would try a refused stream again.
            Err(refused) => self.identity.refused = Some(refused),
        }
        let leadership = *self.leadership.borrow_and_update();
        self.reads_only = hello.reads_only;
        self.level = ClusterLevel::reported(hello.level);
        if self.reads_only && hello.session != 0 {
            return Err(End::Status(Status::invalid_argument("a read-only stream cannot have a session")));
        }
        if !(leadership.serving || self.reads_only && self.may_be_asked(leadership)) {
            return Err(End::NotLeader);
        }
        self.term = leadership.term;
        if hello.session != 0 {
            let session = SessionId::new(hello.session);
            match self.may_continue(session) {
                Ok(true) => self.adopt(session),
                Ok(false) => self.identity.is_foreign = true,
                Err(error) => return Err(End::Status(Status::internal(error.to_string()))),
            }
        }
        let settings = self.service.member.settings.now();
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
        let welcome = v1::Welcome { cluster, term: self.term, defaults: Some(defaults), level, acts_for };
        self.send(v1::ReplyBatch { welcome: Some(welcome), ..Default::default() }).await?;
        self.take(batch.ops).await
    }

    async fn converse(&mut self) -> End {
        let mut key_checks = tokio::time::interval(KEY_CHECK);
        let has_key = self.identity.requester.has_key();
        loop {
            let step = tokio::select! {
                () = self.service.lifetime.stop.cancelled() => Err(End::NotLeader),
                _ = key_checks.tick(), if has_key => self.check_key(),
                () = self.changed.notified() => self.tell_changes().await,
                changed = self.leadership.changed() => self.check_lead(changed.is_ok()),
                answer = self.channel.answers.recv() => match answer {
                    Some(answer) => self.answer(answer).await,
                    None => Err(End::Gone),
                },
                batch = self.channel.batches.message(), if self.work.under_way < UNDER_WAY => match batch {
                    Ok(Some(batch)) if batch.hello.is_some() => {
                        Err(End::Status(Status::invalid_argument("duplicate hello")))
                    }
                    Ok(Some(batch)) => self.take(batch.ops).await,
                    // What is under way takes effect or not; there is nobody to tell.
                    Ok(None) | Err(_) => Err(End::Gone),
                },
            };
            if let Err(end) = step {
                return end;
            }
        }
    }

    /// Whether there is a leader to ask how far the state must be, and there is anything in it.
    fn may_be_asked(&self, leadership: Leadership) -> bool {
        leadership.leader != 0 && self.service.state.progress.formatted.load(Ordering::Acquire)
    }

    /// A stream belongs to one term: afterwards the client asks again, whoever leads. One for reads goes on.
    fn check_lead(&mut self, known: bool) -> Result<(), End> {
        let leadership = *self.leadership.borrow_and_update();
        if known && self.reads_only {
            return Ok(());
        }
        if known && leadership.serving && leadership.term == self.term { Ok(()) } else { Err(End::NotLeader) }
    }

    /// Ends the stream of a key that was revoked. One whose rights have changed gets them with its next stream.
    fn check_key(&self) -> Result<(), End> {
        if self.service.clients.access.is_current(&self.identity.requester) {
            return Ok(());
        }
        Err(End::Status(Status::permission_denied("the rights of this client's key have changed, or it was revoked")))
    }

    fn adopt(&mut self, session: SessionId) {
        self.service.clients.sessions.touch(session);
        self.service.clients.locks.adopt(session, self.number);
        self.service.clients.watches.adopt(session, self.number);
        self.identity.session = Some(session);
    }

    /// To whom a new session belongs, as far as that is known and can be stored.
    fn session_owner(&self) -> Option<SessionOwner> {
        self.identity.requester.owner().filter(|_| self.service.state.progress.level.get() >= SESSION_OWNERS)
    }

    /// Whether the requester opened a session, with this leader or an earlier one.
    fn may_continue(&self, session: SessionId) -> Result<bool, ViewError> {
        if self.service.state.progress.level.get() < SESSION_OWNERS {
            return Ok(true);
        }
        Ok(self.identity.requester.owns(query::owner_of(&*self.service.state.store, session)?))
    }

    /// Proposes updates in their order, in pieces that fit an entry.
    fn propose(&self, updates: Vec<(u64, Request)>) {
        let mut piece = (Vec::new(), Vec::new());
        let mut bytes = 0;
        for (tag, request) in updates {
            let size = match &request.command {
                Command::PutInline(PutInline { content, .. }) => content.len(),
                Command::SetXattr(SetXattr { value, .. }) => value.len(),
                Command::Publish(Publish { publication }) => publication.size(),
                Command::CompleteUpload(CompleteUpload { completion }) => completion.size(),
                Command::CreateUpload(CreateUpload { properties, .. }) => properties.len(),
                Command::PutPart(PutPart { part, .. }) => part.properties.len(),
                // An entry of its own.
                Command::CommitDeferred(_) => ENTRY_BYTES,
                command => wire::size(command).unwrap_or(0),
            } + request.principal.as_ref().map_or(0, |principal| 5 * principal.groups.len());
            if piece.0.len() >= ENTRY_REQUESTS || bytes + size > ENTRY_BYTES {
                self.propose_piece(std::mem::take(&mut piece));
                bytes = 0;
            }
            bytes += size;
            piece.0.push(tag);
            piece.1.push(request);
        }
        self.propose_piece(piece);
    }

    fn propose_piece(&self, (tags, requests): (Vec<u64>, Vec<Request>)) {
        if tags.is_empty() {
            return;
        }
        let done = self.channel.done.clone();
        // A stream that has ended wants no answer.
        self.service
            .state
            .raft
            .propose(requests, Box::new(move |result| drop(done.send(Done::Updates { tags, result }))));
    }

    fn read(&self, queries: Vec<(u64, Query, Option<Arc<Principal>>)>) {
        if queries.is_empty() {
            return;
        }
        let done = self.channel.done.clone();
        let jobs = self.service.state.readers.clone();
        let stream = self.number;
        let session = self.identity.session;
        self.service.state.raft.read(Box::new(move |readable| match readable {
            Ok(_) => {
                let answered = Box::new(move |results| drop(done.send(Done::Reads(results))));
                // The readers end after the streams do.
                let _ = jobs.send(Job::Answer { queries, stream, session, answered });
            }
            Err(refusal) => {
                let tags = queries.into_iter().map(|(tag, _, _)| tag).collect();
                let _ = done.send(Done::ReadsRefused { tags, refusal });
            }
        }));
    }
}
