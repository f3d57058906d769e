//! The handle of a connection to a cluster, and the state that its clones share. Higher layers add the operations.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use proto::{LocalNamenode, v1};
use tls::Credentials;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use transfer::Buffers;
use transfer::frame::MAX_DATA;
use types::{ByteSize, InodeId, SessionId};

use crate::blocks::datanode::DatanodePool;
use crate::blocks::memory::SharedMemoryLimit;
use crate::blocks::policy_cache::DirectoryPolicyCache;
use crate::blocks::preallocated::SpareBlockPool;
use crate::boxed;
use crate::metadata::credentials::NamenodeConnector;
use crate::metadata::login::Login;
use crate::metadata::{Metadata, NO_DEADLINE, Scope};
use crate::model::attributes::Defaults;
use crate::model::config::{Config, User};
use crate::model::error::{Error, Fault};
use crate::model::named_key::KeyName;
use crate::model::options::CreateOptions;
use crate::model::wire;

/// The number of packet buffers that are retained for reuse.
const POOLED_BUFFERS: usize = 32;

/// The time that `close` waits for dropped writers.
const WRITER_ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to a cluster.
///
/// A client is cheap to clone, and all clones share one connection and one session. Create one per process and call
/// [`Client::close`] at the end; otherwise its leases and locks are held until the session times out.
///
/// # Errors
///
/// The client retries across namenodes for up to [`Config::op_timeout`]. Besides the codes listed for each method, an
/// operation can fail with:
///
/// - `Code::TimedOut` if no namenode replies in time. A mutation may still have been applied.
/// - `Code::Unknown` if the session ended before the reply arrived, so that the outcome is unknown.
/// - `Code::NotPermitted` if it is a mutation and the cluster is in safe mode; see [`Error::is_safe_mode`].
/// - `Code::Io` if the client is closed.
///
/// An operation that resolves a path can also fail with:
///
/// - `Code::NotFound` if a parent directory does not exist.
/// - `Code::NotDirectory` if a parent is not a directory.
/// - `Code::Denied` if the user lacks search permission on a parent.
/// - `Code::SymbolicLink` if the path leads through more than 40 symbolic links.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<ClientState>);

pub(crate) struct ClientState {
    pub(crate) config: Config,
    pub(crate) metadata: Metadata,
    pub(crate) datanodes: Arc<DatanodePool>,
    /// The memory limit for the unacknowledged data of all writers.
    pub(crate) write_memory: SharedMemoryLimit,
    /// The memory limit for the read-ahead of all readers.
    pub(crate) read_memory: SharedMemoryLimit,
    /// The pool of packet buffers for writers.
    pub(crate) buffers: Buffers,
    /// The pool of preallocated blocks.
    pub(crate) spares: Arc<SpareBlockPool>,
    pub(crate) policy_cache: Arc<DirectoryPolicyCache>,
    /// The storage class of the files that this handle creates; `None` uses the class of the directory.
    pub(crate) storage_class: Option<Arc<str>>,
    /// The encryption key of the files that this handle creates; `None` uses the key of the directory.
    pub(crate) encryption_key: Option<KeyName>,
    /// Whether the original of the files that this handle creates had a chosen key; `None` outside a transfer.
    is_key_chosen: Option<bool>,
    /// The file whose key encrypts the blocks that this handle stores, instead of `encryption_key`.
    pub(crate) blocks_of: Option<InodeId>,
    /// The tasks of the writers. Each shuts down cleanly soon after its handle is dropped.
    pub(crate) tasks: TaskTracker,
    /// The handle that made the connection, unless it is this one.
    origin: Option<Client>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("namenodes", &self.0.config.namenodes).finish_non_exhaustive()
    }
}

impl Client {
    /// Connects to a cluster by finding the leader among the configured namenodes.
    ///
    /// The connection uses the credentials of the process, if [`use_credentials`](crate::use_credentials) or
    /// [`use_login`](crate::use_login) has set any. It requires a running tokio runtime.
    ///
    /// # Errors
    ///
    /// - `Code::InvalidArgument` if no namenode is configured, or if retrying cannot help, for example because the key
    ///   is rejected or the addresses belong to other kinds of servers.
    /// - `Code::TimedOut` if no leader is found within [`Config::op_timeout`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{Client, Config};
    ///
    /// let config = Config { namenodes: vec!["127.0.0.1:8020".to_owned()], ..Config::default() };
    /// let client = Client::connect(config).await?;
    /// println!("connected to cluster {}", client.cluster());
    /// client.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn connect(config: Config) -> Result<Self, Error> {
        Self::connect_through(config, NamenodeConnector::of_process()).await
    }

    /// Connects to a cluster with the given credentials instead of the process's credentials.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::connect`].
    pub async fn connect_with(config: Config, credentials: &Credentials) -> Result<Self, Error> {
        Self::connect_through(config, NamenodeConnector::new(credentials)).await
    }

    /// Connects to a cluster as the user of a login, which replaces [`Config::user`].
    ///
    /// The client renews the login until it is closed. While the cluster refuses the login, operations wait and time out
    /// as in an outage.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::connect`], and `Code::Denied` if there is no valid login.
    pub async fn connect_with_login(config: Config, login: &Login) -> Result<Self, Error> {
        Self::connect_through(config, NamenodeConnector::with_login(login)).await
    }

    /// Connects like [`Self::connect`] from within a namenode. Operations bypass the network while that member leads.
    #[doc(hidden)]
    pub async fn connect_in(config: Config, namenode: Arc<dyn LocalNamenode>) -> Result<Self, Error> {
        Self::connect_through(config, NamenodeConnector::of_process().with_local(namenode)).await
    }

    #[boxed(Sync)]
    async fn connect_through(mut config: Config, connector: NamenodeConnector) -> Result<Self, Error> {
        let subject = format!("[{}]", config.namenodes.join(","));
        let login = connector.login().cloned();
        if let Some(login) = &login {
            config.user = login.start().await.map_err(|error| error.into_error(&subject))?.user.clone();
        }
        let metadata = Metadata::connect(&config, connector).await;
        let metadata = metadata.map_err(|fault| match (fault, login.as_ref().and_then(Login::failure)) {
            (Fault::Configuration(_), Some(failure)) => failure.into_error(&subject),
            (fault, _) => Error::new("connect to", &subject, fault),
        })?;
        let datanodes = Arc::new(DatanodePool::new(&config, metadata.cluster()));
        let buffers = Buffers::new(MAX_DATA, POOLED_BUFFERS);
        let write_memory = SharedMemoryLimit::new(config.write_memory);
        let read_memory = SharedMemoryLimit::new(config.read_memory);
        Ok(Self(Arc::new(ClientState {
            config,
            metadata,
            datanodes,
            write_memory,
            read_memory,
            buffers,
            spares: Arc::default(),
            policy_cache: Arc::default(),
            storage_class: None,
            encryption_key: None,
            is_key_chosen: None,
            blocks_of: None,
            tasks: TaskTracker::new(),
            origin: None,
        })))
    }

    /// Returns the user on whose behalf this client sends requests.
    pub fn acting_user(&self) -> &User {
        &self.0.config.user
    }

    /// Returns the ranges of uids for which this client's key may act, in addition to its own user.
    pub fn acts_for(&self) -> &[RangeInclusive<u32>] {
        self.0.metadata.acts_for()
    }

    /// Returns the id of the cluster.
    pub fn cluster(&self) -> types::ClusterId {
        self.0.metadata.cluster()
    }

    /// Returns a client that shares this connection and session and acts on behalf of another user.
    pub(crate) fn acting_for(&self, user: User) -> Self {
        self.with_principal(wire::principal(&user), user)
    }

    pub(crate) fn with_principal(&self, principal: v1::Principal, user: User) -> Self {
        self.with_parts(self.0.metadata.acting_for(principal), Config { user, ..self.0.config.clone() })
    }

    /// Returns a client that shares this connection and session and relays the updates of a gateway's client.
    pub(crate) fn relaying(&self, relay: Option<v1::Relay>) -> Self {
        self.with_parts(self.0.metadata.relaying(relay), self.0.config.clone())
    }

    /// Returns a client that shares this connection and session but uses a different [`Config::op_timeout`].
    pub fn with_op_timeout(&self, op_timeout: Duration) -> Self {
        let metadata = self.0.metadata.with_op_timeout(op_timeout);
        self.with_parts(metadata, Config { op_timeout, ..self.0.config.clone() })
    }

    /// Returns a client that shares this connection and applies mutations only under the given session.
    ///
    /// Once that session has ended and its locks are released, mutations fail with
    /// [`Code::SessionExpired`](types::Code::SessionExpired).
    pub fn under_session(&self, session: SessionId) -> Self {
        self.with_parts(self.0.metadata.under_session(session), self.0.config.clone())
    }

    /// Gives up something that a session holds, in the background. It has no timeout, because the session may outlive an
    /// outage of the namenodes.
    pub(crate) fn release(&self, op: v1::op::Kind, session: SessionId) -> JoinHandle<()> {
        let client = self.with_op_timeout(NO_DEADLINE);
        self.0.tasks.spawn(async move {
            if let Err(fault) = client.0.metadata.call(op, Scope::Lease(session)).await {
                tracing::debug!(%fault, "cannot release a block or an unnamed file; it is released when the session ends");
            }
        })
    }

    /// Returns a client that shares this connection and creates everything in another storage class.
    pub(crate) fn storing_in(&self, storage_class: Option<Arc<str>>) -> Self {
        if storage_class == self.0.storage_class {
            return self.clone();
        }
        let state = self.shared_state(self.0.metadata.clone(), self.0.config.clone());
        Self(Arc::new(ClientState { storage_class, ..state }))
    }

    /// Returns the storage class of this handle in its wire form, which is empty for `None`.
    pub(crate) fn wire_class(&self) -> String {
        self.0.storage_class.as_deref().unwrap_or_default().to_owned()
    }

    /// Returns a client that shares this connection and creates everything under another encryption key.
    pub(crate) fn encrypting_with(&self, encryption_key: Option<KeyName>) -> Self {
        if encryption_key == self.0.encryption_key && self.0.blocks_of.is_none() {
            return self.clone();
        }
        let state = self.shared_state(self.0.metadata.clone(), self.0.config.clone());
        Self(Arc::new(ClientState { encryption_key, blocks_of: None, ..state }))
    }

    /// Returns a handle whose new files record their key as chosen or as inherited, whatever their directory has.
    pub(crate) fn recording_key_choice(&self, is_chosen: bool) -> Self {
        let state = self.shared_state(self.0.metadata.clone(), self.0.config.clone());
        Self(Arc::new(ClientState { is_key_chosen: Some(is_chosen), ..state }))
    }

    /// Returns the encryption key of this handle in its wire form, which is empty for `None`.
    pub(crate) fn wire_key(&self) -> String {
        self.0.encryption_key.as_deref().unwrap_or_default().to_owned()
    }

    /// Returns the layout of a file that this handle creates.
    pub(crate) fn wire_layout(&self, options: &CreateOptions) -> v1::Layout {
        v1::Layout {
            replication: options.replication.map_or(0, u32::from),
            block_size: options.block_size.map_or(0, ByteSize::get),
            storage_class: self.wire_class(),
            encryption_key: self.wire_key(),
            is_key_chosen: self.0.is_key_chosen,
        }
    }

    /// Returns a client whose [`Self::store_block`] uses the encryption key of a file, and prefers the medium of its storage class.
    ///
    /// It takes both from the last reply about the file, and looks up a key that it does not know. Do not create files with it.
    #[must_use]
    pub fn for_blocks_of(&self, file: InodeId) -> Self {
        let storage_class = self.0.metadata.classes().of_file(file);
        let state = self.shared_state(self.0.metadata.clone(), self.0.config.clone());
        Self(Arc::new(ClientState { storage_class, blocks_of: Some(file), ..state }))
    }

    /// Returns a client that shares this connection and handles files as they are stored, for programs such as mirrors.
    ///
    /// It reads and writes the ciphertext of objects with a customer key, so the caller must copy their extended attributes too.
    /// It may also rename entries between directories with different encryption keys. Handles that derive from it do the same.
    #[must_use]
    pub fn verbatim(&self) -> Self {
        self.with_parts(self.0.metadata.verbatim(wire::principal(&self.0.config.user)), self.0.config.clone())
    }

    /// Returns the uid whose shares and usage the operations of this handle count for.
    pub(crate) fn requester(&self) -> u32 {
        self.0.metadata.requester().unwrap_or(self.0.config.user.uid)
    }

    /// Returns the handle that made the connection. It lives as long as any handle that is derived from it.
    pub(crate) fn origin(&self) -> &Self {
        self.0.origin.as_ref().unwrap_or(self)
    }

    pub(crate) fn with_parts(&self, metadata: Metadata, config: Config) -> Self {
        Self(Arc::new(self.shared_state(metadata, config)))
    }

    fn shared_state(&self, metadata: Metadata, config: Config) -> ClientState {
        let ClientState { datanodes, write_memory, read_memory, buffers, spares, policy_cache, tasks, .. } = &*self.0;
        let datanodes = Arc::clone(datanodes);
        let buffers = buffers.clone();
        let tasks = tasks.clone();
        let write_memory = write_memory.clone();
        let read_memory = read_memory.clone();
        let spares = Arc::clone(spares);
        let policy_cache = Arc::clone(policy_cache);
        ClientState {
            config,
            metadata,
            datanodes,
            write_memory,
            read_memory,
            buffers,
            spares,
            policy_cache,
            storage_class: self.0.storage_class.clone(),
            encryption_key: self.0.encryption_key.clone(),
            is_key_chosen: self.0.is_key_chosen,
            blocks_of: self.0.blocks_of,
            tasks,
            origin: Some(self.origin().clone()),
        }
    }

    /// Closes the session and immediately releases its remaining leases.
    ///
    /// It first waits up to 5 seconds for dropped writers to abort. Later operations on any clone fail. Closing
    /// succeeds if the session has already expired or the client is already closed.
    ///
    /// # Errors
    ///
    /// - `Code::TimedOut` if the leader does not reply in time. The client is closed anyway, and the session expires
    ///   after its timeout.
    pub async fn close(&self) -> Result<(), Error> {
        // Dropped writers abort their files first. Writers that are still open at the deadline lose their lease.
        self.0.tasks.close();
        tokio::time::timeout(self.0.config.op_timeout.min(WRITER_ABORT_TIMEOUT), self.0.tasks.wait()).await.ok();
        self.0.metadata.close().await.map_err(|fault| Error::new("close", "the session", fault))
    }

    /// Returns the cluster's defaults, which apply unless the options of an operation override them.
    pub fn defaults(&self) -> &Defaults {
        self.0.metadata.defaults()
    }

    /// Returns the configured limit on the memory for read-ahead.
    pub fn read_memory(&self) -> ByteSize {
        self.0.config.read_memory
    }
}
