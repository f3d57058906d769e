//! From the operations of a batch to proposals, reads and immediate answers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::command::{
    AddBlock, AllocateBlocks, Append, CloseSession, Command, Create, DeferredCommand, Delegate, Holder, NextGeneration,
    OpenJournal, OpenSession, Origin, PathCheck, Principal, RecoverLease, Request, Where,
};
use namespace::directory_policy::{self, DirectoryPolicy};
use namespace::lock::{LockKind, LockOwner, LockRequest};
use namespace::relay;
use namespace::{Caller, Error, QueryError, class, query};
use proto::v1::op::Kind;
use proto::{SAFE_MODE, v1};
use tracing::warn;
use types::storage_class::ClassId;
use types::{Code, ErrorClass, InodeId, Reason, Sequence, SessionId, Timestamp};

use super::decode::DecodedOp;
use super::{Client, Done, End, PendingRequest};
use crate::clients::locks::{self, Ended, Wait};
use crate::clients::watches::WATCHES;
use crate::clock::wall_clock;
use crate::datanodes::{NotEnoughDatanodes, PlacementRequest};
use crate::leader::Event;
use crate::queries::Query;
use crate::readers::QueryResults;
use crate::rpc::jobs::NOT_FINALIZED;
use crate::settings::Settings;
use crate::wire::{self, ClientRequest, Refused, Targets};

/// What a batch asks for, sorted by how it is answered.
#[derive(Default)]
struct RequestBatch {
    updates: Vec<(u64, Request)>,
    reads: Vec<(u64, Query, Option<Arc<Principal>>)>,
    /// Answered at once, refusals mostly.
    answered: Vec<v1::Reply>,
    waits: usize,
    /// Nothing is to be changed.
    safe: bool,
}

impl Client {
    /// Starts the operations of one batch.
    pub(super) async fn take(&mut self, ops: Vec<v1::Op>) -> Result<(), End> {
        if ops.is_empty() {
            return Ok(());
        }
        self.check_key()?;
        if let Some(session) = self.identity.session {
            self.service.clients.sessions.touch(session);
        }
        let mut sorted = RequestBatch { safe: self.service.member.settings.is_safe(), ..RequestBatch::default() };
        let settings = self.service.member.settings.now();
        for op in ops {
            let tag = op.tag;
            let mut kind = op.kind;
            let found = self.inherited(kind.as_ref(), op.principal.as_ref());
            let (inherited, class) = match found.and_then(|found| Ok((found, self.requested_class(kind.as_ref())?))) {
                Ok(found) => found,
                Err(refusal) => {
                    let applied = self.service.state.progress.applied.get();
                    sorted.answered.push(v1::Reply {
                        tag,
                        applied,
                        result: Some(v1::reply::Result::Error(wire::refusal(&refusal))),
                    });
                    continue;
                }
            };
            if let (Some(kind), Some(policy)) = (&mut kind, inherited) {
                wire::inherit(kind, policy);
            }
            let result = self.decode(tag, kind, &settings).and_then(|mut request| {
                if let DecodedOp::Request(request) = &mut request {
                    if let (ClientRequest::Command(command, _), Some(policy)) = (&mut *request, inherited) {
                        wire::spread(command, policy.spread);
                    }
                    wire::classes::assign(request, class, inherited.and_then(|policy| policy.class));
                }
                let operation = request.audit();
                let principal = self.identity.principal.clone();
                self.work.pending.insert(tag, PendingRequest { operation, since: Instant::now(), principal });
                let principal = self.speaks_for(op.principal)?;
                if let Some(pending) = self.work.pending.get_mut(&tag) {
                    pending.principal.clone_from(&principal);
                }
                if class.is_some() && self.service.state.progress.level.get() < class::SINCE {
                    return Err(refused(Code::NotSupported, NOT_FINALIZED));
                }
                self.sort(tag, (op.sequence, op.relay), request, principal, &mut sorted)
            });
            if let Err(Refused { class, message }) = result {
                let result = Some(v1::reply::Result::Error(proto::error(class, message)));
                sorted.answered.push(v1::Reply { tag, applied: self.service.state.progress.applied.get(), result });
            }
        }
        self.work.renewals.extend(sorted.updates.iter().filter_map(|(tag, request)| match &request.command {
            Command::NextGeneration(NextGeneration { block, survivors, .. }) => {
                Some((*tag, (*block, survivors.clone())))
            }
            _ => None,
        }));
        self.work.under_way += sorted.updates.len() + sorted.reads.len() + sorted.waits;
        self.propose(sorted.updates);
        self.read(sorted.reads);
        self.reply(sorted.answered).await
    }

    fn decode(&mut self, tag: u64, kind: Option<Kind>, settings: &Settings) -> Result<DecodedOp, Refused> {
        let Some(Kind::CommitDeferred(deferred)) = kind else { return DecodedOp::new(kind, settings) };
        let authorize = |named| self.speaks_for(named)?.ok_or_else(|| self.no_principal());
        let (command, changes) = wire::commit_deferred(deferred, settings, authorize)?;
        self.work.deferred.insert(tag, changes);
        Ok(DecodedOp::Request(ClientRequest::Command(command, None)))
    }

    /// Returns the storage class that an operation names, if it names one.
    fn requested_class(&self, kind: Option<&Kind>) -> Result<Option<ClassId>, Error> {
        // The names of the classes are not revealed to a client that is refused anyway.
        let name = kind.and_then(wire::classes::requested).filter(|_| self.identity.refused.is_none());
        name.map(|name| wire::classes::resolve(name, &self.service.datanodes.classes())).transpose()
    }

    /// What the file has from the directories above it that an operation makes, if it makes one. As this member's state has
    /// it: what was set before the operation was sent is in it.
    fn inherited(&self, kind: Option<&Kind>, named: Option<&v1::Principal>) -> Result<Option<DirectoryPolicy>, Error> {
        let Some(aim) = kind.and_then(wire::intended_path) else { return Ok(None) };
        // A principal that makes no sense is refused with the operation.
        let Ok(Some(principal)) = self.speaks_for(named.cloned()) else { return Ok(None) };
        let store = &*self.service.state.store;
        let caller = Caller::of_query(store, Some(&principal)).map_err(QueryError::View);
        match caller.and_then(|caller| directory_policy::of_new_file(store, caller, &aim)) {
            Ok(policy) => Ok(Some(policy)),
            // Without a name nothing else would lead its client to where the file is to be.
            Err(QueryError::Refused(refusal)) if wire::is_nameless(kind) => Err(refusal),
            Err(QueryError::Refused(_)) => Ok(None),
            Err(QueryError::View(error)) => {
                // What cannot be read stops the process elsewhere.
                warn!(%error, "cannot read a directory policy");
                Ok(None)
            }
        }
    }

    /// On whose behalf an operation is: its own principal's, which only streams of the superuser and of keys that act for others
    /// may name, or the stream's.
    fn speaks_for(&self, named: Option<v1::Principal>) -> Result<Option<Arc<Principal>>, Refused> {
        let Some(named) = named else { return Ok(self.identity.principal.clone()) };
        if let Some(refused) = &self.identity.refused {
            return Err(refused.clone());
        }
        // The superuser could do the same in its own name, so it gains nothing.
        let is_path_checked = named.path_checked
            && self.identity.principal.as_ref().is_some_and(|own| own.uid == 0)
            && self.service.state.progress.level.get() >= PathCheck::SINCE;
        let named = wire::principal(named)?;
        let may_name = self.identity.principal.as_ref().is_some_and(|own| own.uid == 0 || own.uid == named.uid);
        if !may_name && self.identity.requester.acts_for().is_empty() {
            return Err(refused(
                Code::NotPermitted,
                "only a stream of uid 0 may send requests on behalf of other users",
            ));
        }
        let principal = self.identity.requester.acting_for(named)?;
        Ok(Some(Arc::new(Principal { path_check: is_path_checked.then_some(PathCheck::Kernel), ..principal })))
    }

    fn sort_query(
        &self,
        tag: u64,
        query: Query,
        principal: Option<Arc<Principal>>,
        sorted: &mut RequestBatch,
    ) -> Result<(), Refused> {
        match &query {
            Query::KeepAlive(_) => drop(self.needed_session()?),
            _ => drop(self.needed(principal.as_ref())?),
        }
        if let Query::RenewLeases(renew) = &query {
            self.renew(self.needed(principal.as_ref())?.uid, &renew.writer);
        }
        // Before the read: what it does not see yet is told.
        if let Query::Watch(watch) = &query
            && !self.service.clients.watches.watch(self.number, watch.inode)
        {
            let message = format!("{WATCHES} inodes are already watched; unwatch some");
            return Err(refused(Code::NoSpace, message));
        }
        sorted.reads.push((tag, query, principal));
        Ok(())
    }

    fn sort(
        &self,
        tag: u64,
        (sequence, relay): (u64, Option<v1::Relay>),
        op: DecodedOp,
        principal: Option<Arc<Principal>>,
        sorted: &mut RequestBatch,
    ) -> Result<(), Refused> {
        if self.reads_only && !matches!(&op, DecodedOp::Query(query) if !query.is_for_leader()) {
            let message = "a read-only stream accepts only queries; send updates to the leader on another stream";
            return Err(refused(Code::NotSupported, message));
        }
        let request = match op {
            DecodedOp::Query(query) => return self.sort_query(tag, query, principal, sorted),
            DecodedOp::Request(request) => request,
        };
        let time = wall_clock();
        match request {
            ClientRequest::Unwatch(inode) => {
                self.service.clients.watches.unwatch(self.number, inode);
                let applied = self.service.state.progress.applied.get();
                sorted.answered.push(v1::Reply { tag, applied, result: Some(wire::done()) });
            }
            ClientRequest::WaitForLock { .. } if sequence != 0 => {
                return Err(refused(Code::InvalidArgument, "a blocking lock request must not have a sequence number"));
            }
            ClientRequest::WaitForLock { inode, wish, kind } => {
                self.wait_for_lock(tag, inode, wish, kind, self.needed(principal.as_ref())?.clone())?;
                sorted.waits += 1;
            }
            ClientRequest::CancelLocks { inode, owner } => {
                let owner = LockOwner { session: self.needed_session()?, owner };
                self.service.clients.locks.cancel(owner, inode);
                let applied = self.service.state.progress.applied.get();
                sorted.answered.push(v1::Reply { tag, applied, result: Some(wire::done()) });
            }
            ClientRequest::Doubt(replica) => {
                self.needed(principal.as_ref())?;
                // Without room it is lost: the next reader says it again, and the scrubber finds it.
                let _ = self.service.events.try_send(Event::Doubted(replica));
                let applied = self.service.state.progress.applied.get();
                sorted.answered.push(v1::Reply { tag, applied, result: Some(wire::done()) });
            }
            ClientRequest::OpenSession { client } => {
                self.identity.requester.check_is_client()?;
                let command = Command::OpenSession(OpenSession { client, owner: self.session_owner() });
                sorted.updates.push((tag, Request { time, origin: None, command, principal: None, relay: None }));
            }
            ClientRequest::CloseSession => {
                let session = self.needed_session()?;
                // A second close of the same session finds it gone, which is an answer too.
                let command = Command::CloseSession(CloseSession { session });
                sorted.updates.push((tag, Request { time, origin: None, command, principal: None, relay: None }));
            }
            ClientRequest::Command(mut command, targets) => {
                self.identity.requester.check_command(&command)?;
                let session = self.needed_session()?;
                let principal = Principal::clone(self.needed(principal.as_ref())?);
                let level = self.service.state.progress.level.get();
                let relay = relay.map(|relay| wire::relay::relay(relay, &command, level)).transpose()?;
                if relay.as_ref().is_some_and(|relay| relay.since() > level) {
                    return Err(refused(Code::NotSupported, NOT_FINALIZED));
                }
                if let Some(writer) = relay.as_ref().and_then(|relay| relay.writer.as_ref()) {
                    self.renew(principal.uid, writer);
                }
                if sequence == 0 {
                    return Err(refused(Code::InvalidArgument, "an update needs a sequence number"));
                }
                // Here and not with the proposal, which the other operations of the batch are in, too.
                if command.since() > level {
                    drop_hints(&mut command);
                    if command.since() > level {
                        return Err(refused(Code::NotSupported, NOT_FINALIZED));
                    }
                }
                let origin = Origin { session, sequence: Sequence::new(sequence) };
                match command {
                    Command::Delegate(Delegate { directory, .. }) => self.check_uncontended(directory, session)?,
                    Command::OpenJournal(OpenJournal { inode, .. }) => self.check_not_recalled(inode, origin)?,
                    _ => {}
                }
                // A retry of a command that was applied before gets its result.
                if sorted.safe
                    && !is_allowed_in_safe_mode(&command)
                    && !matches!(query::known_result(&*self.service.state.store, origin), Ok(Some(_)))
                {
                    return Err(refused(Reason::SafeMode, SAFE_MODE));
                }
                if let Command::RecoverLease(RecoverLease { place, holder, .. })
                | Command::Append(Append { place, holder }) = &mut command
                {
                    *holder = self.holder(place, time);
                }
                if let Some(targets) = targets
                    && let Err(too_few) = self.choose(&mut command, &targets)
                {
                    // A retry is answered from what is stored, however few datanodes there are by now.
                    let known = query::known_result(&*self.service.state.store, origin);
                    if !matches!(known, Ok(Some(_))) {
                        return Err(refused(Code::NoDatanodes, too_few));
                    }
                }
                sorted
                    .updates
                    .push((tag, Request { time, origin: Some(origin), command, principal: Some(principal), relay }));
            }
        }
        Ok(())
    }

    /// Restarts the timeout of a named writer's leases.
    fn renew(&self, uid: u32, writer: &str) {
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
        wish: LockRequest,
        kind: LockKind,
        principal: Principal,
    ) -> Result<(), Refused> {
        let session = self.needed_session()?;
        let origin = Some(Origin { session, sequence: Sequence::new(0) });
        let principal = Some(principal);
        let request =
            Request { time: wall_clock(), origin, command: locks::command(inode, wish), principal, relay: None };
        let done = self.channel.done.clone();
        let progress = self.service.state.progress.clone();
        let answered = Box::new(move |ended| {
            // A stream that has ended wants no answer.
            let _ = done.send(match ended {
                Ended::Proposal(result) => Done::Updates { tags: vec![tag], result },
                Ended::Refused(code, message) => {
                    let result = Some(v1::reply::Result::Error(proto::error(code, message)));
                    let replies = vec![v1::Reply { tag, applied: progress.applied.get(), result }];
                    Done::Reads(QueryResults { replies, blocked: Vec::new() })
                }
            });
        });
        self.service.clients.locks.ask(Wait { stream: self.number, session, inode, wish, kind, request, answered });
        Ok(())
    }

    fn needed<'a>(&self, principal: Option<&'a Arc<Principal>>) -> Result<&'a Principal, Refused> {
        principal.map(Arc::as_ref).ok_or_else(|| self.no_principal())
    }

    fn no_principal(&self) -> Refused {
        let missing = || refused(Code::InvalidArgument, "the hello specified no principal; specify one in the request");
        self.identity.refused.clone().unwrap_or_else(missing)
    }

    fn needed_session(&self) -> Result<SessionId, Refused> {
        self.identity.session.ok_or_else(|| {
            if self.identity.is_foreign {
                return refused(Code::SessionExpired, "the session has ended, or belongs to another user");
            }
            refused(Code::InvalidArgument, "an update needs a session; open one first")
        })
    }

    /// Who writes the file at a place, and until when nobody may take it from that client.
    fn holder(&self, place: &Where, time: Timestamp) -> Option<Holder> {
        let state = &*self.service.state.store;
        // The command will not have an earlier time than this: the clock of this machine may be behind that of the cluster.
        let found = query::holder(state, Caller::SYSTEM, place)
            .and_then(|session| Ok((session, query::time(state)?.max(time))));
        let (session, now) = match found {
            Ok((session, now)) => (session?, now),
            // Refused with the command.
            Err(QueryError::Refused(_)) => return None,
            Err(QueryError::View(error)) => {
                warn!(%error, "cannot read the holder of a lease");
                return None;
            }
        };
        let left = self
            .service
            .member
            .config
            .settings
            .sessions
            .lease_soft_limit
            .saturating_sub(self.service.clients.sessions.silence(session));
        Some(Holder { session, soft_limit: now.saturating_add(left) })
    }

    /// Puts the targets of the blocks to come into a command.
    fn choose(&self, command: &mut Command, wanted: &Targets) -> Result<(), NotEnoughDatanodes> {
        let block_size = self.service.member.settings.now().files.block_size;
        let mut spread = wanted.spread;
        let mut class = wanted.class;
        let (replicas, block_size, chains) = match command {
            Command::Create(Create { layout, targets, .. }) => {
                (spread, class) = (layout.spread, layout.class);
                (layout.replication, layout.block_size, std::slice::from_mut(targets))
            }
            // `apply` refuses it.
            Command::AllocateBlocks(allocate) if allocate.targets.len() > namespace::MAX_ALLOCATED => return Ok(()),
            Command::AllocateBlocks(AllocateBlocks { wanted, targets }) => {
                (*wanted, block_size, targets.as_mut_slice())
            }
            Command::AddBlock(AddBlock { inode, targets, .. })
            | Command::OpenJournal(OpenJournal { inode, targets }) => {
                let place = Where { base: *inode, path: Vec::new() };
                match query::stat(&*self.service.state.store, Caller::SYSTEM, &place) {
                    Ok(row) => {
                        (spread, class) = (row.spread, row.class);
                        (row.replication, row.block_size, std::slice::from_mut(targets))
                    }
                    // Refused without targets too, and by the one who decides.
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
        for targets in chains {
            *targets = self.service.datanodes.targets(&PlacementRequest {
                replicas,
                least: self.service.member.config.settings.min_replicas_of(replicas),
                block_size,
                exclude: &wanted.exclude,
                only_node: wanted.only_node,
                writer_host: Some(wanted.client_host.as_str()).filter(|host| !host.is_empty()),
                spread,
                medium,
                seed: self.service.datanodes.next_seed(),
            })?;
        }
        Ok(())
    }
}

/// Removes the fields that older leaders ignore, too. These operations must keep working during an upgrade.
fn drop_hints(command: &mut Command) {
    match command {
        Command::SoftDelete(removal) => removal.is_directory = None,
        Command::CloneRange(clone) => clone.large_step = None,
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

/// Readers need locks and handles. Deferred changes and the records of journals are acknowledged already, and a file is
/// unreadable until the recovery of its journal ends.
const fn is_allowed_in_safe_mode(command: &Command) -> bool {
    match command {
        Command::OpenHandle(open) => open.create.is_none() && !open.rights.write,
        Command::CloseHandles(_)
        | Command::SetLock(_)
        | Command::ReleaseLocks(_)
        | Command::CommitDeferred(_)
        | Command::CloseJournal(_)
        | Command::AcceptJournalLoss(_) => true,
        _ => false,
    }
}

fn refused(class: impl Into<ErrorClass>, message: impl std::fmt::Display) -> Refused {
    Refused { class: class.into(), message: message.to_string() }
}
