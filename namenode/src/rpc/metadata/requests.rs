//! Turns the operations of a batch into proposals, reads and immediate replies.

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::command::{
    AddBlock, AllocateBlocks, Append, CloseSession, Command, CommandOrigin, Create, DeferredCommand, Delegate,
    NextGeneration, ObservedLeaseHolder, OpenJournal, OpenSession, PathCheck, PathRef, Precondition, Principal,
    RecoverLease, Request,
};
use namespace::directory_policy::{self, DirectoryPolicy};
use namespace::lock::{LockKind, LockOwner, LockRequest};
use namespace::relay;
use namespace::request_encryption::KeyOptions;
use namespace::user::UserEdit;
use namespace::{AccessContext, Error, QueryError, class, named_key, query};
use proto::v1::op::Kind;
use proto::{SAFE_MODE, v1};
use tracing::warn;
use types::storage_class::ClassId;
use types::{Code, ErrorClass, InodeId, Reason, Sequence, SessionId, Timestamp};

use super::decode::DecodedOp;
use super::{ClientStream, PendingOperation, StreamCompletion, StreamEnd, TaggedQuery};
use crate::clients::locks::{self, LockWait, LockWaitOutcome};
use crate::clients::turns::Turn;
use crate::clients::watches::MAX_WATCHES_PER_STREAM;
use crate::datanodes::{NotEnoughDatanodes, PlacementRequest};
use crate::leader::LeaderEvent;
use crate::queries::ClientQuery;
use crate::readers::QueryResults;
use crate::rpc::jobs::NOT_FINALIZED;
use crate::settings::NamenodeSettings;
use crate::usage::RequestUsage;
use crate::wire::{self, ClientRequest, RequestRefusal, TargetConstraints};

/// An operation that has not been decoded yet.
pub(super) struct ArrivedOp {
    pub(super) op: v1::Op,
    /// The uid that it counts for.
    pub(super) user: u32,
    pub(super) since: Instant,
}

/// The operations of a batch, grouped by how they are served.
#[derive(Default)]
pub(super) struct RequestBatch {
    updates: Vec<(u64, Request)>,
    reads: Vec<TaggedQuery>,
    /// The replies that are ready immediately, mostly refusals.
    replies: Vec<v1::Reply>,
    lock_wait_count: usize,
    /// Whether the cluster is in safe mode.
    safe_mode: bool,
}

impl RequestBatch {
    /// Adds the reads and the replies of a batch whose updates are proposed.
    pub(super) fn append(&mut self, other: Self) {
        self.reads.extend(other.reads);
        self.replies.extend(other.replies);
    }
}

/// The parts of an operation that apply only to updates.
struct UpdateTerms {
    sequence: u64,
    relay: Option<v1::Relay>,
    key_options: Option<KeyOptions>,
    precondition: Option<Box<Precondition>>,
}

impl ClientStream {
    /// Starts the reads of a batch, and sends the replies that are ready.
    pub(super) async fn answer(&mut self, mut batch: RequestBatch) -> Result<(), StreamEnd> {
        self.park_feed_reads(&mut batch.reads);
        let direct_results = self.read(batch.reads);
        self.reply(batch.replies).await?;
        match direct_results {
            Some(results) => self.handle_completions(StreamCompletion::Reads(results)).await,
            None => Ok(()),
        }
    }

    /// Proposes the updates among some operations, which need a turn. Returns the reads, and the replies that are ready.
    pub(super) fn start_operations(&mut self, ops: Vec<ArrivedOp>, turn: Option<&Arc<Turn>>) -> RequestBatch {
        if ops.is_empty() {
            return RequestBatch::default();
        }
        let mut batch =
            RequestBatch { safe_mode: self.service.member.settings.is_safe_mode(), ..RequestBatch::default() };
        let settings = self.service.member.settings.current();
        let is_shared = turn.is_some_and(|turn| self.service.clients.turns.is_shared(turn.started));
        for ArrivedOp { op, user, since } in ops {
            let tag = op.tag;
            let mut kind = op.kind;
            let policy = self.inherited_policy(kind.as_ref(), op.principal.as_ref());
            let (inherited_policy, class) =
                match policy.and_then(|policy| Ok((policy, self.requested_class(kind.as_ref())?))) {
                    Ok(policy_and_class) => policy_and_class,
                    Err(refusal) => {
                        let applied = self.service.state.progress.applied.get();
                        batch.replies.push(v1::Reply {
                            tag,
                            applied,
                            result: Some(v1::reply::Result::Error(wire::refusal(&refusal))),
                        });
                        continue;
                    }
                };
            if let (Some(kind), Some(policy)) = (&mut kind, inherited_policy) {
                wire::inherit(kind, policy);
            }
            let key_options = self.key_options(kind.as_ref());
            let result = self.decode(tag, kind, &settings).and_then(|mut request| {
                if let DecodedOp::Request(request) = &mut request {
                    if let (ClientRequest::Command(command, _), Some(policy)) = (&mut *request, inherited_policy) {
                        wire::spread(command, policy.spread);
                    }
                    wire::classes::assign(request, class, inherited_policy.and_then(|policy| policy.class));
                }
                let operation = request.audit();
                let principal = self.identity.principal.clone();
                let mut usage = RequestUsage::new(user, since, turn.map_or(since, |turn| turn.started));
                self.estimate_usage(&request, is_shared, &mut usage);
                self.work.pending.insert(tag, PendingOperation { operation, principal, usage });
                let is_proxy = op.principal.as_ref().is_some_and(|claimed| claimed.is_proxy);
                let principal = self.resolve_principal(op.principal)?;
                if let Some(pending) = self.work.pending.get_mut(&tag) {
                    pending.principal.clone_from(&principal);
                }
                self.check_enabled(principal.as_deref(), is_proxy, &request)?;
                if class.is_some() && self.service.state.progress.level.get() < class::SINCE {
                    return Err(refusal_with(Code::NotSupported, NOT_FINALIZED));
                }
                let precondition = op.precondition.map(|wire| wire::precondition(*wire).map(Box::new)).transpose()?;
                let terms =
                    UpdateTerms { sequence: op.sequence, relay: op.relay, key_options: key_options?, precondition };
                self.dispatch(tag, terms, request, principal, &mut batch)
            });
            if let Err(RequestRefusal { class, message }) = result {
                let result = Some(v1::reply::Result::Error(proto::error(class, message)));
                batch.replies.push(v1::Reply { tag, applied: self.service.state.progress.applied.get(), result });
            }
        }
        self.work.renewals.extend(batch.updates.iter().filter_map(|(tag, request)| match &request.command {
            Command::NextGeneration(NextGeneration { block, survivors, .. }) => {
                Some((*tag, (*block, survivors.clone())))
            }
            _ => None,
        }));
        self.work.in_flight += batch.updates.len() + batch.reads.len() + batch.lock_wait_count;
        if let Some(turn) = turn {
            self.propose(std::mem::take(&mut batch.updates), turn);
        }
        batch
    }

    fn decode(
        &mut self,
        tag: u64,
        kind: Option<Kind>,
        settings: &NamenodeSettings,
    ) -> Result<DecodedOp, RequestRefusal> {
        let Some(Kind::CommitDeferred(deferred)) = kind else { return DecodedOp::new(kind, settings) };
        let authorize = |claimed| self.resolve_principal(claimed)?.ok_or_else(|| self.no_principal());
        let (command, changes) = wire::commit_deferred(deferred, settings, authorize)?;
        self.work.deferred.insert(tag, changes);
        Ok(DecodedOp::Request(ClientRequest::Command(command, None)))
    }

    /// Returns the storage class that an operation names, if it names one.
    fn requested_class(&self, kind: Option<&Kind>) -> Result<Option<ClassId>, Error> {
        // The names of the classes are not revealed to a client that is refused anyway.
        let name = kind.and_then(wire::classes::requested).filter(|_| self.identity.refusal.is_none());
        name.map(|name| wire::classes::resolve(name, &self.service.datanodes.classes())).transpose()
    }

    /// Returns the directory policy for the file that an operation creates, or `None` if it creates none. The local
    /// state includes every policy that was set before the operation was sent.
    fn inherited_policy(
        &self,
        kind: Option<&Kind>,
        claimed: Option<&v1::Principal>,
    ) -> Result<Option<DirectoryPolicy>, Error> {
        let Some(path) = kind.and_then(wire::intended_path) else { return Ok(None) };
        // An invalid principal is reported when the operation itself is checked.
        let Ok(Some(principal)) = self.resolve_principal(claimed.cloned()) else { return Ok(None) };
        let store = &*self.service.state.store;
        let caller = AccessContext::of_query(store, Some(&principal)).map_err(QueryError::View);
        match caller.and_then(|caller| directory_policy::of_new_file(store, caller, &path)) {
            Ok(policy) => Ok(Some(policy)),
            // The command for an unnamed file does not resolve the intended path, so only this check can report the
            // error.
            Err(QueryError::Refused(refusal)) if wire::is_unnamed(kind) => Err(refusal),
            Err(QueryError::Refused(_)) => Ok(None),
            Err(QueryError::View(error)) => {
                // An unreadable store is fatal, but other code reports that and stops the process.
                warn!(%error, "cannot read a directory policy");
                Ok(None)
            }
        }
    }

    /// Returns whether the stream is of uid 0, or has a key that acts for other users.
    fn acts_for_others(&self) -> bool {
        self.identity.principal.as_ref().is_some_and(|principal| principal.uid == 0)
            || !self.identity.requester.acts_for().is_empty()
    }

    /// Returns the principal of an operation: the one that it names, or else the stream's principal. Only streams of
    /// the superuser and of keys that act for others may name another user.
    fn resolve_principal(&self, claimed: Option<v1::Principal>) -> Result<Option<Arc<Principal>>, RequestRefusal> {
        let Some(claimed) = claimed else { return Ok(self.identity.principal.clone()) };
        if let Some(refusal) = &self.identity.refusal {
            return Err(refusal.clone());
        }
        // The superuser could do the same in its own name, so it gains nothing.
        let is_path_checked = claimed.path_checked
            && self.identity.principal.as_ref().is_some_and(|stream_principal| stream_principal.uid == 0)
            && self.service.state.progress.level.get() >= PathCheck::SINCE;
        let verbatim =
            (claimed.verbatim && self.service.state.progress.level.get() >= named_key::SINCE).then_some(true);
        let claimed = wire::principal(claimed)?;
        let is_own =
            self.identity.principal.as_ref().is_some_and(|stream_principal| stream_principal.uid == claimed.uid);
        if !is_own && !self.acts_for_others() {
            return Err(refusal_with(
                Code::NotPermitted,
                "only a stream of uid 0 may send requests on behalf of other users",
            ));
        }
        let principal = self.identity.requester.acting_for(claimed)?;
        Ok(Some(Arc::new(Principal {
            path_check: is_path_checked.then_some(PathCheck::Kernel),
            verbatim,
            ..principal
        })))
    }

    fn dispatch_query(
        &self,
        tag: u64,
        query: ClientQuery,
        principal: Option<Arc<Principal>>,
        batch: &mut RequestBatch,
    ) -> Result<(), RequestRefusal> {
        match &query {
            ClientQuery::KeepAlive(_) if self.identity.is_foreign => drop(self.require_session()?),
            ClientQuery::KeepAlive(_) => {}
            _ => drop(self.require_principal(principal.as_ref())?),
        }
        if let ClientQuery::RenewLeases(renew) = &query {
            self.renew_leases(self.require_principal(principal.as_ref())?.uid, &renew.writer);
        }
        if let ClientQuery::RequestConversion(request) = &query {
            self.request_conversion(request.inode, self.require_principal(principal.as_ref())?)?;
        }
        // Register the watch before the read, so that every change that the read misses is notified.
        if let ClientQuery::Watch(watch) = &query
            && !self.service.clients.watches.watch(self.stream_id, watch.inode)
        {
            let message = format!("{MAX_WATCHES_PER_STREAM} inodes are already watched; unwatch some");
            return Err(refusal_with(Code::NoSpace, message));
        }
        batch.reads.push((tag, query, principal));
        Ok(())
    }

    fn dispatch(
        &self,
        tag: u64,
        UpdateTerms { sequence, relay, key_options, precondition }: UpdateTerms,
        op: DecodedOp,
        principal: Option<Arc<Principal>>,
        batch: &mut RequestBatch,
    ) -> Result<(), RequestRefusal> {
        if self.reads_only && !matches!(&op, DecodedOp::Query(query) if !query.requires_leader()) {
            let message = "a read-only stream accepts only queries; send updates to the leader on another stream";
            return Err(refusal_with(Code::NotSupported, message));
        }
        let request = match op {
            DecodedOp::Query(query) => return self.dispatch_query(tag, query, principal, batch),
            DecodedOp::Request(request) => request,
        };
        let time = self.service.now();
        match request {
            ClientRequest::Unwatch(inode) => {
                self.service.clients.watches.unwatch(self.stream_id, inode);
                let applied = self.service.state.progress.applied.get();
                batch.replies.push(v1::Reply { tag, applied, result: Some(wire::empty_reply()) });
            }
            ClientRequest::WaitForLock { .. } if sequence != 0 => {
                return Err(refusal_with(
                    Code::InvalidArgument,
                    "a blocking lock request must not have a sequence number",
                ));
            }
            ClientRequest::WaitForLock { inode, lock, kind } => {
                self.wait_for_lock(tag, inode, lock, kind, self.require_principal(principal.as_ref())?.clone())?;
                self.recall_awaited_locks(inode);
                batch.lock_wait_count += 1;
            }
            ClientRequest::CancelLocks { inode, owner } => {
                let owner = LockOwner { session: self.require_session()?, owner };
                self.service.clients.locks.cancel(owner, inode);
                let applied = self.service.state.progress.applied.get();
                batch.replies.push(v1::Reply { tag, applied, result: Some(wire::empty_reply()) });
            }
            ClientRequest::ReportSuspect(replica) => {
                self.require_principal(principal.as_ref())?;
                // If the queue is full the report is dropped; the next reader or the scrubber finds the damage again.
                let _ = self.service.events.try_send(LeaderEvent::Suspected(replica));
                let applied = self.service.state.progress.applied.get();
                batch.replies.push(v1::Reply { tag, applied, result: Some(wire::empty_reply()) });
            }
            ClientRequest::OpenSession { client } => {
                self.identity.requester.check_is_client()?;
                let command = Command::OpenSession(OpenSession { client, owner: self.session_owner() });
                batch.updates.push((
                    tag,
                    Request {
                        time,
                        origin: None,
                        command,
                        principal: None,
                        relay: None,
                        encryption: None,
                        precondition: None,
                    },
                ));
            }
            ClientRequest::CloseSession => {
                let session = self.require_session()?;
                // No origin is needed: a repeated close finds the session gone, which is also a valid result.
                let command = Command::CloseSession(CloseSession { session });
                batch.updates.push((
                    tag,
                    Request {
                        time,
                        origin: None,
                        command,
                        principal: None,
                        relay: None,
                        encryption: None,
                        precondition: None,
                    },
                ));
            }
            ClientRequest::Command(mut command, targets) => {
                self.identity.requester.check_command(&command)?;
                let session = self.require_session()?;
                let principal = Principal::clone(self.require_principal(principal.as_ref())?);
                let level = self.service.state.progress.level.get();
                // The conventions relax rules of POSIX, so only a gateway may request them.
                let relay = relay.map(|relay| v1::Relay {
                    conventions: relay.conventions.filter(|_| self.acts_for_others()),
                    ..relay
                });
                let relay = relay.map(|relay| wire::relay::relay(relay, &command, level)).transpose()?;
                if relay.as_ref().is_some_and(|relay| relay.since() > level) {
                    return Err(refusal_with(Code::NotSupported, NOT_FINALIZED));
                }
                if let Some(writer) = relay.as_ref().and_then(|relay| relay.writer.as_ref()) {
                    self.renew_leases(principal.uid, writer);
                }
                if sequence == 0 {
                    return Err(refusal_with(Code::InvalidArgument, "an update needs a sequence number"));
                }
                // Check the level here, because a refused proposal would also fail the other operations of the batch.
                if command.since() > level {
                    drop_hints(&mut command);
                    if command.since() > level {
                        return Err(refusal_with(Code::NotSupported, NOT_FINALIZED));
                    }
                }
                let origin = CommandOrigin { session, sequence: Sequence::new(sequence) };
                match command {
                    Command::Delegate(Delegate { directory, .. }) => self.check_uncontended(directory, session)?,
                    Command::OpenJournal(OpenJournal { inode, .. }) => self.check_not_recalled(inode, origin)?,
                    Command::DelegateLocks(ref mut locks) => locks.is_contended = self.are_locks_contended(locks.inode),
                    _ => {}
                }
                // A retry of a command that was applied before gets its result.
                if batch.safe_mode
                    && !is_allowed_in_safe_mode(&command)
                    && !matches!(query::known_result(&*self.service.state.store, origin), Ok(Some(_)))
                {
                    return Err(refusal_with(Reason::SafeMode, SAFE_MODE));
                }
                if let Command::RecoverLease(RecoverLease { place, holder, .. })
                | Command::Append(Append { place, holder }) = &mut command
                {
                    *holder = self.holder(place, time);
                }
                if let Some(targets) = targets
                    && let Err(error) = self.assign_targets(&mut command, &targets)
                {
                    // A retry gets its stored result, even if there are too few datanodes now.
                    let stored_result = query::known_result(&*self.service.state.store, origin);
                    if !matches!(stored_result, Ok(Some(_))) {
                        return Err(refusal_with(Code::NoDatanodes, error));
                    }
                }
                let mut request = Request {
                    time,
                    origin: Some(origin),
                    command,
                    principal: Some(principal),
                    relay,
                    encryption: None,
                    // Below its level it is ignored, as by older leaders, so that the operation keeps working during an upgrade.
                    precondition: precondition.filter(|_| level >= Precondition::SINCE),
                };
                match key_options.map_or(Ok(()), |options| self.encrypt(&mut request, &options)) {
                    Ok(()) => batch.updates.push((tag, request)),
                    Err(error) => {
                        let applied = self.service.state.progress.applied.get();
                        batch.replies.push(v1::Reply { tag, applied, result: Some(v1::reply::Result::Error(*error)) });
                    }
                }
            }
        }
        Ok(())
    }

    /// Restarts the timeout of a named writer's leases.
    fn renew_leases(&self, uid: u32, writer: &str) {
        match relay::session_of(&*self.service.state.store, uid, writer) {
            Ok(Some(session)) => self.service.clients.sessions.touch(session),
            Ok(None) => {}
            Err(error) => warn!(%error, "cannot read the session of a writer"),
        }
    }

    fn wait_for_lock(
        &self,
        tag: u64,
        inode: InodeId,
        lock: LockRequest,
        kind: LockKind,
        principal: Principal,
    ) -> Result<(), RequestRefusal> {
        let session = self.require_session()?;
        let origin = Some(CommandOrigin { session, sequence: Sequence::new(0) });
        let principal = Some(principal);
        let request = Request {
            time: self.service.now(),
            origin,
            command: locks::command(inode, lock),
            principal,
            relay: None,
            encryption: None,
            precondition: None,
        };
        let completion_tx = self.channel.completion_tx.clone();
        let progress = self.service.state.progress.clone();
        let on_complete = Box::new(move |outcome| {
            // The send fails only if the stream has ended.
            let _ = completion_tx.send(match outcome {
                LockWaitOutcome::Proposal(result) => StreamCompletion::Updates { tags: vec![tag], result },
                LockWaitOutcome::Refused(code, message) => {
                    let result = Some(v1::reply::Result::Error(proto::error(code, message)));
                    let replies = vec![v1::Reply { tag, applied: progress.applied.get(), result }];
                    StreamCompletion::Reads(QueryResults { replies, ..QueryResults::default() })
                }
            });
        });
        self.service.clients.locks.acquire(LockWait {
            stream: self.stream_id,
            session,
            inode,
            lock,
            kind,
            request,
            on_complete,
        });
        Ok(())
    }

    fn require_principal<'a>(&self, principal: Option<&'a Arc<Principal>>) -> Result<&'a Principal, RequestRefusal> {
        principal.map(Arc::as_ref).ok_or_else(|| self.no_principal())
    }

    fn no_principal(&self) -> RequestRefusal {
        let missing_principal =
            || refusal_with(Code::InvalidArgument, "the hello specified no principal; specify one in the request");
        self.identity.refusal.clone().unwrap_or_else(missing_principal)
    }

    fn require_session(&self) -> Result<SessionId, RequestRefusal> {
        self.identity.session.ok_or_else(|| {
            if self.identity.is_foreign {
                return refusal_with(Code::SessionExpired, "the session has ended, or belongs to another user");
            }
            refusal_with(Code::InvalidArgument, "an update needs a session; open one first")
        })
    }

    /// Returns the session that holds the lease of a file, and the time until which the lease cannot be taken from it.
    fn holder(&self, place: &PathRef, time: Timestamp) -> Option<ObservedLeaseHolder> {
        let state = &*self.service.state.store;
        // Use the later of the two times, as `apply` does, because the local clock may be behind the cluster's.
        let result = query::holder(state, AccessContext::SYSTEM, place)
            .and_then(|session| Ok((session, query::time(state)?.max(time))));
        let (session, now) = match result {
            Ok((session, now)) => (session?, now),
            // `apply` reports the same error.
            Err(QueryError::Refused(_)) => return None,
            Err(QueryError::View(error)) => {
                warn!(%error, "cannot read the holder of a lease");
                return None;
            }
        };
        let remaining = self
            .service
            .member
            .config
            .settings
            .sessions
            .lease_soft_limit
            .saturating_sub(self.service.clients.sessions.idle_time(session));
        Some(ObservedLeaseHolder { session, soft_limit: now.saturating_add(remaining) })
    }

    /// Places the blocks that a command allocates, and stores their targets in it.
    fn assign_targets(&self, command: &mut Command, constraints: &TargetConstraints) -> Result<(), NotEnoughDatanodes> {
        let block_size = self.service.member.settings.current().files.block_size;
        let mut spread = constraints.spread;
        let mut class = constraints.class;
        let (replicas, block_size, pipelines) = match command {
            Command::Create(Create { layout, targets, .. }) => {
                spread = layout.spread;
                class = layout.class;
                (layout.replication, layout.block_size, std::slice::from_mut(targets))
            }
            // `apply` refuses it.
            Command::AllocateBlocks(allocate) if allocate.targets.len() > namespace::MAX_ALLOCATED => return Ok(()),
            Command::AllocateBlocks(AllocateBlocks { wanted, targets }) => {
                (*wanted, block_size, targets.as_mut_slice())
            }
            Command::AddBlock(AddBlock { inode, targets, .. })
            | Command::OpenJournal(OpenJournal { inode, targets }) => {
                let place = PathRef { base: *inode, path: Vec::new() };
                match query::stat(&*self.service.state.store, AccessContext::SYSTEM, &place) {
                    Ok(row) => {
                        spread = row.spread;
                        class = row.class;
                        (row.replication, row.block_size, std::slice::from_mut(targets))
                    }
                    // `apply` refuses the command whether or not it has targets.
                    Err(QueryError::Refused(_)) => return Ok(()),
                    Err(QueryError::View(error)) => {
                        warn!(%inode, %error, "cannot read the layout of a file");
                        return Ok(());
                    }
                }
            }
            _ => return Ok(()),
        };
        let medium = self.service.datanodes.classes().goal_at(class, Duration::ZERO).stage.medium;
        for targets in pipelines {
            let request = PlacementRequest {
                replicas,
                min_replicas: self.service.member.config.settings.min_replicas_of(replicas),
                block_size,
                exclude: &constraints.exclude,
                only_node: constraints.only_node,
                writer_host: Some(constraints.client_host.as_str()).filter(|host| !host.is_empty()),
                spread,
                medium,
                seed: self.service.datanodes.next_seed(),
            };
            *targets = self.service.datanodes.targets_avoiding(&request, &constraints.avoid)?;
        }
        Ok(())
    }
}

/// Removes the optional fields that older leaders ignore, so that these operations keep working during an upgrade.
fn drop_hints(command: &mut Command) {
    match command {
        Command::SoftDelete(removal) => removal.is_directory = None,
        Command::CloneRange(clone) => clone.large_step = None,
        Command::ClaimSubscription(claim) => claim.keeps_detail = None,
        Command::RecordDelivery(record) => record.detail = None,
        Command::SkipNotification(skip) => skip.record = None,
        Command::OpenHandle(open) => open.is_writer = None,
        Command::CloseHandles(close) => close.closed.iter_mut().for_each(|closed| closed.writers = None),
        Command::CommitDeferred(commit) => {
            for change in &mut commit.changes {
                if let DeferredCommand::OpenHandle(open) = &mut change.command {
                    open.is_writer = None;
                }
            }
        }
        _ => {}
    }
}

/// Returns whether a command may run in safe mode. Readers need locks and handles. Deferred changes and journal records
/// are already acknowledged, and a file is unreadable until its journal is recovered.
const fn is_allowed_in_safe_mode(command: &Command) -> bool {
    match command {
        Command::OpenHandle(open) => open.create.is_none() && !open.rights.write,
        Command::CloseHandles(_)
        | Command::SetLock(_)
        | Command::ReleaseLocks(_)
        | Command::DelegateLocks(_)
        | Command::ReturnLocks(_)
        | Command::CommitDeferred(_)
        | Command::CloseJournal(_)
        | Command::AcceptJournalLoss(_) => true,
        // Safe mode protects data, and must not keep an operator from locking out a user.
        Command::User(user) => matches!(
            user.order,
            UserEdit::SignOut
                | UserEdit::Distrust { .. }
                | UserEdit::Change { uid: None, gid: None, groups: None, disabled: Some(true) }
        ),
        _ => false,
    }
}

fn refusal_with(class: impl Into<ErrorClass>, message: impl std::fmt::Display) -> RequestRefusal {
    RequestRefusal { class: class.into(), message: message.to_string() }
}
