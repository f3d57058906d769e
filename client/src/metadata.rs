//! The client of the namenodes. Operations are queued for a connection task, which owns the stream to the leader. With
//! `read_from = "any"`, queries go to a second connection task, which may connect to any member.

mod classes;
pub(crate) mod close_grace;
mod connection;
pub(crate) mod credentials;
mod deferred;
mod dial;
mod file_keys;
mod follow;
pub(crate) mod locked_files;
pub(crate) mod login;
pub(crate) mod login_exchange;
pub(crate) mod open_blocks;
mod operations;
pub(crate) mod other_server;
pub(crate) mod precondition;
mod reply_kind;
pub(crate) mod sign_on;
pub(crate) mod snapshots;
mod user_shares;
pub(crate) mod watching;

use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fair_share::FairPermit;
use nonpoison::Mutex;
use proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use types::{ClusterId, ClusterLevel, Code, Reason, SessionId};

use crate::boxed;
use crate::model::attributes::{Attributes, Defaults};
use crate::model::config::{Config, ReadFrom, User};
use crate::model::error::Fault;
use crate::model::named_key::KeyName;
use crate::model::wire;
use classes::ClassState;
use connection::{ClusterHandshake, LeaderChannels, NamenodeConnection};
use credentials::NamenodeConnector;
use deferred::Deferral;
pub(crate) use deferred::clock;
pub(crate) use dial::error_chain;
use file_keys::FileKeyCache;
use operations::LatestIndex;
use precondition::SharedPrecondition;
use snapshots::SnapshotInodes;
use user_shares::UserShares;
use watching::ClientWatches;

/// The maximum number of operations that are queued for a connection task.
const QUEUE_CAPACITY: usize = 1024;

/// The cluster level of the operations that keep open files safe, such as `HandOverBlock`.
pub(crate) const OPEN_FILES_LEVEL: u32 = 5;

/// A timeout that never expires in practice.
pub(crate) const NO_DEADLINE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The timeout of closing a session. It is short because the namenodes may be stopping too, and the session expires
/// anyway.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The session that an operation requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A query, which needs no session and may be sent any number of times.
    Read,
    /// An update, which needs some session so that it is applied exactly once.
    Update,
    /// A blocking request under a session. Its pending reply does not time out the stream, and it is resent on a new
    /// stream.
    Wait,
    /// An update that requires this specific session, which holds a lease.
    Lease(SessionId),
    /// A request that closes the session, if there is one.
    CloseSession,
}

/// A reply, and the session under which it was obtained.
pub(crate) type SessionReply = (v1::reply::Result, SessionId);

/// An operation that is queued for the connection task.
#[derive(Debug)]
pub(crate) struct MetadataRequest {
    op: v1::op::Kind,
    scope: Scope,
    /// The principal of the operation; `None` means the stream's principal.
    principal: Option<Arc<v1::Principal>>,
    relay: Option<v1::Relay>,
    precondition: Option<SharedPrecondition>,
    deadline: Instant,
    reply_sender: oneshot::Sender<Result<SessionReply, Fault>>,
    /// Its place in the share of its user. The connection frees it, because the caller may be suspended.
    share: Option<FairPermit>,
}

/// A handle that sends operations to the connection tasks and waits for the replies.
#[derive(Debug, Clone)]
pub(crate) struct Metadata {
    requests: mpsc::Sender<MetadataRequest>,
    /// The queue of the task that sends queries to any member, if that is configured.
    reads: Option<mpsc::Sender<MetadataRequest>>,
    op_timeout: Duration,
    cluster: ClusterId,
    defaults: Defaults,
    acts_for: Arc<[RangeInclusive<u32>]>,
    leader: watch::Receiver<Option<String>>,
    open_session: watch::Receiver<Option<SessionId>>,
    stop: CancellationToken,
    tasks: Arc<Mutex<Vec<AbortOnDropHandle<()>>>>,
    principal: Option<Arc<v1::Principal>>,
    /// The only session under which changes may be made, if the handle is bound to one.
    session: Option<SessionId>,
    relay: Option<Arc<v1::Relay>>,
    precondition: Option<SharedPrecondition>,
    watching: Arc<ClientWatches>,
    shares: Arc<UserShares>,
    deferral: Arc<OnceLock<Arc<Deferral>>>,
    connector: NamenodeConnector,
    snapshot_inodes: Arc<SnapshotInodes>,
    classes: Arc<ClassState>,
    file_keys: Arc<FileKeyCache>,
    /// The encryption key of the blocks that this handle commits. A commit is deferred only if its file has that key.
    committed_key: Option<KeyName>,
}

impl Metadata {
    pub(crate) async fn connect(config: &Config, connector: NamenodeConnector) -> Result<Self, Fault> {
        if config.namenodes.is_empty() {
            return Err(Fault::Configuration("no namenode address is configured".to_owned()));
        }
        let (requests, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let (leader_sender, leader) = watch::channel(None);
        let (session_sender, open_session) = watch::channel(None);
        let (handshake_sender, handshake) = oneshot::channel();
        let stop = CancellationToken::new();
        let watching = Arc::<ClientWatches>::default();
        let latest_index = Arc::<LatestIndex>::default();
        let file_keys = Arc::<FileKeyCache>::default();
        let shares = Arc::<UserShares>::default();
        let leader_channels = LeaderChannels {
            leader_sender,
            session_sender,
            handshake_sender: Some(handshake_sender),
            watching: watching.clone(),
            shares: shares.clone(),
            file_keys: file_keys.clone(),
        };
        let connection = NamenodeConnection::new(
            (config.clone(), connector.clone()),
            receiver,
            Some(leader_channels),
            stop.clone(),
            latest_index.clone(),
        );
        let mut tasks = vec![AbortOnDropHandle::new(tokio::spawn(connection.run()))];
        let ClusterHandshake { cluster, defaults, acts_for, level } = handshake.await.map_err(|_| Fault::Closed)??;
        let classes = Arc::<ClassState>::default();
        classes.record_level(level);
        let reads = (config.read_from == ReadFrom::Any).then(|| {
            let (reads, receiver) = mpsc::channel(QUEUE_CAPACITY);
            let connection = NamenodeConnection::new(
                (config.clone(), connector.clone()),
                receiver,
                None,
                stop.clone(),
                latest_index,
            )
            .with_cluster(cluster);
            tasks.push(AbortOnDropHandle::new(tokio::spawn(connection.run())));
            reads
        });
        if let Some(login) = connector.login() {
            tasks.push(AbortOnDropHandle::new(tokio::spawn(login.clone().keep_renewed(stop.clone()))));
        }
        let tasks = Arc::new(Mutex::new(tasks));
        let principal = None;
        let op_timeout = config.op_timeout;
        Ok(Self {
            requests,
            reads,
            op_timeout,
            cluster,
            defaults,
            acts_for,
            leader,
            open_session,
            stop,
            tasks,
            principal,
            session: None,
            relay: None,
            precondition: None,
            watching,
            shares,
            deferral: Arc::default(),
            connector,
            snapshot_inodes: Arc::default(),
            classes,
            file_keys,
            committed_key: None,
        })
    }

    /// Returns a handle that sends operations on behalf of another principal.
    pub(crate) fn acting_for(&self, principal: v1::Principal) -> Self {
        let verbatim = self.principal.as_ref().is_some_and(|current| current.verbatim);
        Self { principal: Some(Arc::new(v1::Principal { verbatim, ..principal })), ..self.clone() }
    }

    /// Returns a handle whose operations are verbatim.
    pub(crate) fn verbatim(&self, stream_principal: v1::Principal) -> Self {
        let principal = self.principal.as_deref().cloned().unwrap_or(stream_principal);
        Self { principal: Some(Arc::new(v1::Principal { verbatim: true, ..principal })), ..self.clone() }
    }

    /// Returns a handle whose operations count for `requester`. `user` is the principal of this handle.
    pub(crate) fn requested_by(&self, requester: u32, user: &User) -> Self {
        let principal = self.principal.as_deref().cloned().unwrap_or_else(|| wire::principal(user));
        Self { principal: Some(Arc::new(v1::Principal { requester: Some(requester), ..principal })), ..self.clone() }
    }

    /// Returns the uid that the operations count for, or `None` if they are of the stream's principal.
    pub(crate) fn requester(&self) -> Option<u32> {
        self.principal.as_ref().map(|principal| principal.requester.unwrap_or(principal.uid))
    }

    /// Returns a handle for committing blocks that are encrypted under `key`.
    pub(crate) fn committing_under(&self, key: KeyName) -> Self {
        Self { committed_key: Some(key), ..self.clone() }
    }

    /// Returns a handle with a different operation timeout.
    pub(crate) fn with_op_timeout(&self, op_timeout: Duration) -> Self {
        Self { op_timeout, ..self.clone() }
    }

    /// Returns a handle that makes changes only under the given session.
    pub(crate) fn under_session(&self, session: SessionId) -> Self {
        Self { session: Some(session), ..self.clone() }
    }

    /// Returns a handle whose changes depend on a precondition.
    pub(crate) fn with_precondition(&self, precondition: SharedPrecondition) -> Self {
        Self { precondition: Some(precondition), ..self.clone() }
    }

    fn precondition_for(&self, op: &v1::op::Kind) -> Option<&SharedPrecondition> {
        self.precondition.as_ref().filter(|_| precondition::applies_to(op))
    }

    /// Returns a handle that relays the updates of a gateway's client.
    pub(crate) fn relaying(&self, relay: Option<v1::Relay>) -> Self {
        Self { relay: relay.map(Arc::new), ..self.clone() }
    }

    /// Returns the relay information to send with an operation; `None` for a query or if this handle does not relay.
    /// The call id is omitted for updates that may be repeated.
    fn relay_for_op(&self, op: &v1::op::Kind, scope: Scope) -> Option<v1::Relay> {
        use v1::op::Kind as Op;
        let relay = self.relay.as_deref().filter(|_| scope != Scope::Read)?;
        let has_call_id = matches!(
            op,
            Op::Create(_)
                | Op::Append(_)
                | Op::Rename(_)
                | Op::Delete(_)
                | Op::Concat(_)
                | Op::MakeSymlink(_)
                | Op::SetXattr(_)
                | Op::RemoveXattr(_)
                | Op::CreateSnapshot(_)
                | Op::RenameSnapshot(_)
                | Op::DeleteSnapshot(_)
        );
        // Below that level, the result of the first step of a truncation would answer all the others.
        let is_shrink = matches!(op, Op::Truncate(_)) && self.precondition.is_some();
        let has_call_id = has_call_id || (is_shrink && self.classes.level() >= OPEN_FILES_LEVEL);
        Some(v1::Relay { call: relay.call.clone().filter(|_| has_call_id), ..relay.clone() })
    }

    /// Enables deferred changes for all handles. `principal` is the stream's principal.
    pub(crate) fn defer_changes(&self, principal: v1::Principal) {
        self.deferral.get_or_init(|| {
            let deferral = Arc::new(Deferral::new(principal));
            // The task must not keep itself alive.
            let handle = Self { tasks: Arc::default(), principal: None, reads: None, ..self.clone() };
            let task = AbortOnDropHandle::new(tokio::spawn(deferral.clone().run(handle)));
            self.tasks.lock().push(task);
            deferral
        });
    }

    pub(crate) fn deferral(&self) -> Option<&Arc<Deferral>> {
        self.deferral.get()
    }

    /// Returns whether this handle may make changes under `session`.
    pub(crate) fn may_use(&self, session: SessionId) -> bool {
        self.session.is_none_or(|bound_session| bound_session == session)
    }

    pub(crate) fn op_timeout(&self) -> Duration {
        self.op_timeout
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(crate) fn defaults(&self) -> &Defaults {
        &self.defaults
    }

    pub(crate) fn acts_for(&self) -> &[RangeInclusive<u32>] {
        &self.acts_for
    }

    pub(crate) fn watching(&self) -> &ClientWatches {
        &self.watching
    }

    pub(crate) fn snapshot_inodes(&self) -> &SnapshotInodes {
        &self.snapshot_inodes
    }

    pub(crate) fn classes(&self) -> &ClassState {
        &self.classes
    }

    pub(crate) fn file_keys(&self) -> &FileKeyCache {
        &self.file_keys
    }

    /// Fails below cluster level 3, where an older namenode would ignore the class in a request.
    pub(crate) async fn require_classes(&self) -> Result<(), Fault> {
        self.has_level(classes::CLASS_LEVEL).await.then_some(()).ok_or_else(|| {
            Fault::refused(Code::NotSupported, "storage classes need cluster level 3; see `ashlar admin upgrade`")
        })
    }

    /// Returns whether the cluster has reached a level.
    pub(crate) async fn has_level(&self, level: u32) -> bool {
        // The level may have been raised since the handshake.
        if self.classes.level() < level {
            Box::pin(self.classes.refresh_level(self.leader_level())).await;
        }
        self.classes.level() >= level
    }

    /// Returns the level that the leader reports on a new stream, if it replies.
    #[boxed]
    async fn leader_level(&self) -> Option<u32> {
        let cluster = self.cluster.as_bytes().to_vec();
        let level = ClusterLevel::HIGHEST.get();
        let hello = v1::Hello { protocol: proto::PROTOCOL, cluster, level, ..v1::Hello::default() };
        let (_, stream) = dial::dial(self.connector.clone(), self.leader()?, hello, CLOSE_TIMEOUT).await;
        Some(stream.ok()?.welcome.level)
    }

    pub(crate) fn connector(&self) -> &NamenodeConnector {
        &self.connector
    }

    /// Waits until the client is closed.
    pub(crate) async fn closed(&self) {
        self.stop.cancelled().await;
    }

    pub(crate) async fn session_opened(&self) -> Option<SessionId> {
        let mut open_session = self.open_session.clone();
        // The channel keeps its last value after the connection task exits, so check that it is still open.
        open_session.has_changed().ok()?;
        *open_session.wait_for(Option::is_some).await.ok()?
    }

    /// Closes the session of another client, on a stream of its own to the current leader.
    #[boxed]
    pub(crate) async fn close_abandoned(&self, session: SessionId) -> Result<(), Fault> {
        let no_answer = |reason: &str| Fault::NoAnswer { after: CLOSE_TIMEOUT, reason: reason.to_owned() };
        let leader = self.leader().ok_or_else(|| no_answer("there is no leader"))?;
        let cluster = self.cluster.as_bytes().to_vec();
        let session = session.get();
        let hello = v1::Hello { protocol: proto::PROTOCOL, cluster, session, ..v1::Hello::default() };
        let close = v1::op::Kind::CloseSession(v1::CloseSession {});
        let reply =
            tokio::time::timeout(CLOSE_TIMEOUT, dial::call_once(self.connector.clone(), leader, hello, close)).await;
        match reply.ok().flatten().ok_or_else(|| no_answer("the leader did not reply"))? {
            v1::reply::Result::Error(error) if error.typed_code() != Code::SessionExpired => Err(Fault::from(&error)),
            _ => Ok(()),
        }
    }

    /// Returns whether a session is known to have ended.
    pub(crate) fn has_ended(&self, session: SessionId) -> bool {
        *self.open_session.borrow() != Some(session)
    }

    /// Resolves when a session is known to have ended.
    pub(crate) async fn session_ended(&self, session: SessionId) {
        // An error means that the task has ended, and the session with it.
        self.open_session.clone().wait_for(|current_session| *current_session != Some(session)).await.map(drop).ok();
    }

    /// Fails with [`Fault::SessionLost`] if a session has ended, and otherwise restarts its timeout.
    pub(crate) async fn confirm_session(&self, session: SessionId) -> Result<(), Fault> {
        let no_op = v1::op::Kind::CloseHandles(v1::CloseHandles { closed: Vec::new() });
        self.call(no_op, Scope::Lease(session)).await.map(drop)
    }

    /// Returns the address of the leader, or `None` while disconnected.
    pub(crate) fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Sends one operation and waits for its reply. Symbolic links in its paths are followed.
    #[boxed(Sync)]
    pub(crate) async fn call(&self, op: v1::op::Kind, scope: Scope) -> Result<SessionReply, Fault> {
        use v1::op::Kind as Op;
        let commits_blocks = matches!(op, Op::WriteExtents(_) | Op::CheckpointJournal(_) | Op::PutBlocks(_));
        let result = if close_grace::applies_to(&op) {
            Box::pin(close_grace::retry(|| follow::call(self, op.clone(), scope))).await
        } else {
            follow::call(self, op, scope).await
        };
        match &result {
            Ok((reply, _)) => self.record_reply(reply),
            Err(fault) if commits_blocks && fault.reason() == Some(Reason::KeyMismatch) => {
                self.file_keys.record_mismatch()
            }
            Err(_) => {}
        }
        result
    }

    /// Caches the properties that select the blocks for the file of a reply.
    fn record_reply(&self, reply: &v1::reply::Result) {
        use v1::reply::Result as Reply;
        if let Reply::Attributes(file)
        | Reply::Created(v1::Created { attributes: Some(file), .. })
        | Reply::GrantedFile(v1::GrantedFile { attributes: Some(file), .. })
        | Reply::Opened(v1::Opened { attributes: Some(file), .. })
        | Reply::Written(v1::Written { attributes: Some(file), .. }) = reply
        {
            self.classes.record_file(file);
            self.file_keys.record_file(file);
        }
    }

    /// Returns the attributes at a place, following a final symbolic link.
    pub(crate) async fn stat(&self, place: v1::Where) -> Result<Attributes, Fault> {
        wire::attributes(self.wire_stat(place).await?)
    }

    #[boxed(Sync)]
    pub(crate) async fn wire_stat(&self, place: v1::Where) -> Result<v1::Attributes, Fault> {
        follow::stat(self, place).await.inspect(|file| self.file_keys.record_file(file))
    }

    /// Sends a query about state that only the leader has: locks, watches and replica reports. Such queries have no
    /// path.
    #[boxed(Sync)]
    pub(crate) async fn call_leader(&self, op: v1::op::Kind) -> Result<SessionReply, Fault> {
        let result = Self { reads: None, ..self.clone() }.call_unresolved(op, Scope::Read).await;
        result.inspect(|(reply, _)| self.record_reply(reply))
    }

    /// Sends one operation and waits for its reply, without following symbolic links.
    async fn call_unresolved(&self, mut op: v1::op::Kind, scope: Scope) -> Result<SessionReply, Fault> {
        match snapshots::is_involved(&mut op) {
            true => Box::pin(snapshots::call(self, op, scope)).await,
            false => self.call_untranslated(op, scope).await,
        }
    }

    /// Sends an operation without translating snapshot paths or inodes.
    async fn call_untranslated(&self, op: v1::op::Kind, scope: Scope) -> Result<SessionReply, Fault> {
        let scope = match (self.session, scope) {
            (Some(session), Scope::Update) => Scope::Lease(session),
            (Some(session), Scope::Lease(other)) if other != session => return Err(Fault::SessionLost),
            _ => scope,
        };
        match self.deferral() {
            Some(deferral) => Box::pin(deferral.call(self, op, scope)).await,
            None => self.send(op, scope).await,
        }
    }

    /// Sends an operation to a namenode. With `read_from = "any"`, queries go to any member.
    async fn send(&self, op: v1::op::Kind, scope: Scope) -> Result<SessionReply, Fault> {
        if let Some(reads) = self.reads.as_ref().filter(|_| scope == Scope::Read) {
            match self.send_to(reads, op.clone(), scope).await {
                Err(Fault::Delegated) => {}
                // Each member unwraps keys by itself.
                Err(fault) if fault.reason() == Some(Reason::KeyUnavailable) => {}
                result => return result,
            }
        }
        match self.send_to(&self.requests, op, scope).await {
            Err(Fault::CommitInDoubt { query, unresolved }) => {
                Box::pin(self.find_outcome(*query)).await.unwrap_or(Err(*unresolved))
            }
            result => result,
        }
    }

    /// Returns the reply to a commit of an expired session, or [`Fault::SessionLost`] if it was not applied. Returns `None` if
    /// the cluster does not know, as below level 5.
    async fn find_outcome(&self, query: v1::FindOutcome) -> Option<Result<SessionReply, Fault>> {
        let session = SessionId::new(query.session);
        match self.send_to(&self.requests, v1::op::Kind::FindOutcome(query), Scope::Read).await.ok()?.0 {
            v1::reply::Result::Done(_) => Some(Err(Fault::SessionLost)),
            written => Some(Ok((written, session))),
        }
    }

    /// Sends an operation to a namenode and waits for the reply.
    ///
    /// `requests` is the queue of the [`NamenodeConnection`] to use: `self.requests` for the leader, or `self.reads`
    /// for any member. If its stream breaks or the leader changes, the connection resends the operation.
    ///
    /// Fails with [`Fault::NoAnswer`] if there is no reply within `op_timeout`, which includes the wait for space in
    /// the queue, and with [`Fault::Closed`] if the client is closed.
    async fn send_to(
        &self,
        requests: &mpsc::Sender<MetadataRequest>,
        op: v1::op::Kind,
        scope: Scope,
    ) -> Result<SessionReply, Fault> {
        let deadline = Instant::now() + self.op_timeout;
        // The probes of a cache wait for no user.
        let user = self.requester().filter(|_| !matches!(op, v1::op::Kind::KeepAlive(_)));
        let (reply_sender, reply_receiver) = oneshot::channel();
        let relay = self.relay_for_op(&op, scope);
        let precondition = self.precondition_for(&op).cloned();
        let admission = async {
            let share = match user {
                Some(user) => self.shares.acquire(user, scope).await,
                None => None,
            };
            requests.reserve().await.map(|slot| (share, slot))
        };
        match tokio::time::timeout_at(deadline, admission).await {
            Ok(Ok((share, slot))) => {
                let principal = self.principal.clone();
                slot.send(MetadataRequest { op, scope, principal, relay, precondition, deadline, reply_sender, share });
                // No timeout is needed here: the connection fails the request at its deadline.
                reply_receiver.await.unwrap_or(Err(Fault::Closed))
            }
            Ok(Err(_)) => Err(Fault::Closed),
            Err(_) => {
                Err(Fault::NoAnswer { after: self.op_timeout, reason: "too many operations are waiting".to_owned() })
            }
        }
    }

    /// Sends a blocking operation, such as a lock wait, and waits for its reply without a timeout.
    #[boxed(Sync)]
    pub(crate) async fn wait(&self, op: v1::op::Kind) -> Result<SessionReply, Fault> {
        let (reply_sender, reply_receiver) = oneshot::channel();
        let request = MetadataRequest {
            op,
            scope: Scope::Wait,
            deadline: Instant::now() + NO_DEADLINE,
            principal: self.principal.clone(),
            relay: None,
            precondition: None,
            reply_sender,
            share: None,
        };
        self.requests.send(request).await.map_err(|_| Fault::Closed)?;
        reply_receiver.await.unwrap_or(Err(Fault::Closed))
    }

    /// Sends an operation like [`Self::call`], and decodes the attributes in its reply.
    pub(crate) async fn attributes(&self, op: v1::op::Kind, scope: Scope) -> Result<Attributes, Fault> {
        match self.call(op, scope).await?.0 {
            v1::reply::Result::Attributes(attributes) => wire::attributes(attributes),
            other => Err(Self::unexpected(&other)),
        }
    }

    pub(crate) fn unexpected(reply: &v1::reply::Result) -> Fault {
        let name = reply_kind::name_of(reply);
        Fault::Protocol { peer: "the namenode".to_owned(), problem: format!("unexpected reply of kind {name:?}") }
    }

    /// Ends the session and the task.
    #[boxed(Sync)]
    pub(crate) async fn close(&self) -> Result<(), Fault> {
        let request = self.call(v1::op::Kind::CloseSession(v1::CloseSession {}), Scope::CloseSession);
        let timeout = self.op_timeout.min(CLOSE_TIMEOUT);
        let result = tokio::time::timeout(timeout, request).await.unwrap_or_else(|_| {
            Err(Fault::NoAnswer { after: timeout, reason: "the session was not closed and will expire".to_owned() })
        });
        self.stop.cancel();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            // Only a panic of the task is an error here; it has been reported by the runtime.
            task.await.ok();
        }
        match result {
            // An expired session counts as closed.
            Ok(_) | Err(Fault::SessionLost | Fault::Closed) => Ok(()),
            Err(fault) => Err(fault),
        }
    }
}
