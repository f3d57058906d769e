//! The handle of a connection to a cluster, and the state that its clones share. Higher layers add the operations.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tls::Credentials;
use tokio_util::task::TaskTracker;
use transfer::Buffers;
use transfer::frame::MAX_DATA;
use types::SessionId;

use crate::blocks::datanode::Pool;
use crate::blocks::memory::Budget;
use crate::blocks::policy_cache::Remembered;
use crate::blocks::preallocated::Spares;
use crate::metadata::Metadata;
use crate::metadata::credentials::NamenodeConnector;
use crate::model::attributes::Defaults;
use crate::model::config::{Config, User};
use crate::model::error::Error;
use crate::model::wire;

/// Buffers of a packet's size that are kept for the next writer.
const KEPT_BUFFERS: usize = 32;

/// How long closing waits for writers that were dropped.
const GIVING_UP: Duration = Duration::from_secs(5);

/// A connection to a cluster. Clones share it.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<ClientState>);

pub(crate) struct ClientState {
    pub(crate) config: Config,
    pub(crate) metadata: Metadata,
    pub(crate) datanodes: Arc<Pool>,
    /// What is written, and what is read, may hold so much.
    pub(crate) write_memory: Budget,
    pub(crate) read_memory: Budget,
    /// For packets of writers.
    pub(crate) buffers: Buffers,
    /// Blocks taken in advance.
    pub(crate) spares: Arc<Spares>,
    pub(crate) remembered: Arc<Remembered>,
    /// The writers' tasks: each ends soon after its handle, in order.
    pub(crate) tasks: TaskTracker,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("namenodes", &self.0.config.namenodes).finish_non_exhaustive()
    }
}

impl Client {
    /// Finds the leader among the namenodes. Fails when none was found within `op_timeout`.
    pub async fn connect(config: Config) -> Result<Self, Error> {
        Self::connect_by(config, NamenodeConnector::of_process()).await
    }

    /// As [`Self::connect`], with credentials of its own instead of those of the process.
    pub async fn connect_with(config: Config, credentials: &Credentials) -> Result<Self, Error> {
        Self::connect_by(config, NamenodeConnector::new(credentials)).await
    }

    async fn connect_by(config: Config, connector: NamenodeConnector) -> Result<Self, Error> {
        let subject = config.namenodes.join(",");
        let metadata = Metadata::connect(&config, connector)
            .await
            .map_err(|fault| Error::new("connect to", format!("[{subject}]"), fault))?;
        let datanodes = Arc::new(Pool::new(&config, metadata.cluster()));
        let buffers = Buffers::new(MAX_DATA, KEPT_BUFFERS);
        let (write_memory, read_memory) = (Budget::new(config.write_memory), Budget::new(config.read_memory));
        Ok(Self(Arc::new(ClientState {
            config,
            metadata,
            datanodes,
            write_memory,
            read_memory,
            buffers,
            spares: Arc::default(),
            remembered: Arc::default(),
            tasks: TaskTracker::new(),
        })))
    }

    /// On whose behalf this client asks.
    pub fn acting_user(&self) -> &User {
        &self.0.config.user
    }

    /// The uids for which the key of this client acts besides its own user.
    pub fn acts_for(&self) -> &[RangeInclusive<u32>] {
        self.0.metadata.acts_for()
    }

    /// Returns the id of the cluster.
    pub fn cluster(&self) -> types::ClusterId {
        self.0.metadata.cluster()
    }

    /// The same connection and session, on behalf of another user.
    pub(crate) fn speaking_for(&self, user: User) -> Self {
        let metadata = self.0.metadata.speaking_for(wire::principal(&user));
        self.sharing(metadata, Config { user, ..self.0.config.clone() })
    }

    /// The same connection and session, where an operation may take another time than `op_timeout` of the configuration.
    pub fn with_op_timeout(&self, op_timeout: Duration) -> Self {
        let metadata = self.0.metadata.with_op_timeout(op_timeout);
        self.sharing(metadata, Config { op_timeout, ..self.0.config.clone() })
    }

    /// The same connection, for changes that are made under this session or not at all: they fail with
    /// [`Code::SessionExpired`](types::Code::SessionExpired) once it has ended, and with it the locks that it held.
    pub fn under_session(&self, session: SessionId) -> Self {
        self.sharing(self.0.metadata.under_session(session), self.0.config.clone())
    }

    fn sharing(&self, metadata: Metadata, config: Config) -> Self {
        let ClientState { datanodes, write_memory, read_memory, buffers, spares, remembered, tasks, .. } = &*self.0;
        let (datanodes, buffers, tasks) = (Arc::clone(datanodes), buffers.clone(), tasks.clone());
        let (write_memory, read_memory) = (write_memory.clone(), read_memory.clone());
        let (spares, remembered) = (Arc::clone(spares), Arc::clone(remembered));
        Self(Arc::new(ClientState {
            config,
            metadata,
            datanodes,
            write_memory,
            read_memory,
            buffers,
            spares,
            remembered,
            tasks,
        }))
    }

    /// Ends the session in order: leases that are left are free at once. Later operations of any clone fail.
    pub async fn close(&self) -> Result<(), Error> {
        // Writers that were dropped give their files up first; those still open at the deadline lose their lease.
        self.0.tasks.close();
        tokio::time::timeout(self.0.config.op_timeout.min(GIVING_UP), self.0.tasks.wait()).await.ok();
        self.0.metadata.close().await.map_err(|fault| Error::new("close", "the session", fault))
    }

    /// What the cluster does unless an open says otherwise.
    pub fn defaults(&self) -> &Defaults {
        self.0.metadata.defaults()
    }
}
