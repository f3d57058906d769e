//! Starts and stops a gateway, and passes each connection to its protocol.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use client::{Client, LocalNamenode, Relay};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::identity::accounts::Accounts;
use crate::identity::kerberos::Kerberos;
use crate::identity::key::{KeyError, SigningKey, random};
use crate::identity::{Authenticator, Endpoints};
use crate::metrics::HdfsMetrics;
use crate::operations::GatewayState;
use crate::peers::{GatewayDescription, PeerGateways};
use crate::settings::HdfsSettings;
use crate::{data, rpc, web};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a gateway does not start.
#[derive(Debug, thiserror::Error)]
pub enum HdfsStartError {
    #[error("{0}")]
    InvalidSettings(String),
    #[error("Kerberos: {0}")]
    Kerberos(String),
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: std::io::Error },
    #[error("cannot start its threads: {0}")]
    Threads(std::io::Error),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Client(#[from] client::Error),
}

/// A running gateway.
#[derive(Debug)]
pub struct HdfsGateway {
    address: SocketAddr,
    stop: CancellationToken,
    accept_task: JoinHandle<()>,
    client: Client,
}

/// A gateway that has its keys and its port, but no connection to the cluster yet.
pub(crate) struct BoundGateway {
    settings: HdfsSettings,
    key: SigningKey,
    kerberos: Option<Kerberos>,
    pub(crate) listener: TcpListener,
    address: SocketAddr,
}

impl BoundGateway {
    pub(crate) async fn bind(settings: HdfsSettings) -> Result<Self, HdfsStartError> {
        settings.check().map_err(HdfsStartError::InvalidSettings)?;
        let key = SigningKey::load(&settings.key_file)?;
        let kerberos = settings.kerberos.as_ref().map(Kerberos::load).transpose().map_err(HdfsStartError::Kerberos)?;
        let cannot_listen = |error| HdfsStartError::Listen { address: settings.listen, error };
        let listener = TcpListener::bind(settings.listen).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        Ok(Self { settings, key, kerberos, listener, address })
    }

    pub(crate) async fn serve(
        self,
        relay: Relay,
        host: String,
        namenode: Option<Arc<dyn LocalNamenode>>,
    ) -> HdfsGateway {
        let Self { settings, key, kerberos, listener, address } = self;
        let instance = hex::encode(random::<8>());
        let member = namenode.as_ref().map(|namenode| namenode.member());
        let peers =
            PeerGateways::new(GatewayDescription { instance, host, key_fingerprint: key.fingerprint(), member });
        let client = relay.client().clone();
        let accounts = Accounts::new(client.clone(), settings.superusers.clone());
        let limits = settings.limits();
        let stop = CancellationToken::new();
        peers.refresh(&settings.peers).await;
        let state = Arc::new(GatewayState {
            identity: Authenticator { settings, relay, accounts, key, kerberos },
            peers,
            namenode,
            classes: client::ClassCache::new(client.admin()),
            metrics: HdfsMetrics::new(),
            streams: Default::default(),
            stop: stop.clone(),
        });
        tokio::spawn(stop.clone().run_until_cancelled_owned(watch_peers(state.clone(), address)));
        let metrics = state.metrics.connections.clone();
        let serve = move |stream, client| serve(state.clone(), stream, client);
        let accept_task = tokio::spawn(http_listener::accept(listener, limits, metrics, stop.clone(), serve));
        info!(%address, "HDFS gateway started");
        HdfsGateway { address, stop, accept_task, client }
    }
}

impl HdfsGateway {
    /// Connects to the cluster and begins to serve. The user of `config` must be allowed to act for the gateway's clients.
    #[boxed]
    pub async fn start(settings: HdfsSettings, config: client::Config) -> Result<Self, HdfsStartError> {
        let bound = BoundGateway::bind(settings).await?;
        let host = config.host.clone();
        let relay = Client::connect(config).await?.relay().await?;
        Ok(bound.serve(relay, host, None).await)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Finishes the calls in progress, commits the blocks that are being written, and disconnects.
    pub async fn shutdown(self) {
        self.stop.cancel();
        // A panic of the task has been reported by the runtime.
        self.accept_task.await.ok();
        if let Err(error) = self.client.close().await {
            debug!(%error, "session did not close cleanly");
        }
    }
}

/// Recognizes the protocol of a connection by its first byte.
async fn serve(state: Arc<GatewayState>, stream: TcpStream, client: SocketAddr) {
    let mut first = [0];
    let peek = tokio::time::timeout(state.settings().header_timeout, stream.peek(&mut first));
    let (Some(Ok(Ok(1))), Ok(gateway)) = (state.stop.run_until_cancelled(peek).await, stream.local_addr()) else {
        return;
    };
    let mut endpoints = Endpoints { client, gateway, owner: None };
    if !first[0].is_ascii_alphabetic() {
        return data::serve(&state, stream, client).await;
    }
    if endpoints.is_local() {
        let owner = tokio::task::block_in_place(|| socket_owner::find(&stream));
        endpoints.owner = owner.inspect_err(|error| debug!(%client, %error, "cannot identify a local client")).ok();
    }
    match first {
        [b'h'] => rpc::serve(state, stream, endpoints).await,
        _ => web::serve(state, stream, endpoints).await,
    }
}

/// Probes the peers, and registers the gateway with the namenodes, where `status` and `doctor` find its problems.
async fn watch_peers(state: Arc<GatewayState>, address: SocketAddr) {
    let (sender, receiver) = watch::channel(None);
    // A hung leader must not delay the next probe, which decides where clients are sent.
    tokio::join!(probe_peers(&state, sender), register(&state, address, receiver));
}

/// Registers the gateway after each probe.
async fn register(state: &GatewayState, address: SocketAddr, mut last_problem: watch::Receiver<Option<String>>) {
    const REMEDY: &str = "start the peer with the hdfs.key of the others, or remove it from `peers` in [hdfs]";
    let name = format!("the HDFS gateway on {} ({address})", state.peers.own.host);
    while last_problem.changed().await.is_ok() {
        let problem = last_problem.borrow_and_update().clone();
        let admin = state.identity.relay.client().admin();
        if let Err(error) = admin.report_gateway_with_remedy(&name, problem.as_deref(), Some(REMEDY)).await {
            debug!(%error, "cannot register the gateway");
        }
    }
}

async fn probe_peers(state: &GatewayState, last_problem: watch::Sender<Option<String>>) {
    loop {
        let unusable = state.peers.refresh(&state.settings().peers).await;
        state.metrics.unavailable_peers.set((unusable.unreachable.len() + unusable.with_other_key.len()) as i64);
        let problem = match (&unusable.with_other_key[..], &unusable.unreachable[..]) {
            ([], []) => None,
            ([], peers) => Some(format!("it cannot reach its peer {}", peers[0])),
            (peers, _) => Some(format!("its peer {} has another hdfs.key, so clients cannot fail over", peers[0])),
        };
        if problem.is_some() && problem != *last_problem.borrow() {
            warn!(problem, "a peer is unusable");
        }
        last_problem.send_replace(problem);
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}
