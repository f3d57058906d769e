//! Starts and stops a gateway, and passes each connection to its protocol.

use std::net::SocketAddr;
use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use client::{Client, LocalNamenode, Relay};
use fair_share::RequestTurns;
use http_listener::{ConnectionSlot, HttpServer, ServerCertificate, TLS_HANDSHAKE, TlsError};
use rate_limit::{Rate, RateLimiter};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::identity::accounts::Accounts;
use crate::identity::kerberos::Kerberos;
use crate::identity::key::{KeyError, KeyRing, random};
use crate::identity::{Authenticator, Endpoints};
use crate::metrics::HdfsMetrics;
use crate::operations::GatewayState;
use crate::peers::{GatewayDescription, PeerGateways};
use crate::principals::PrincipalMap;
use crate::settings::HdfsSettings;
use crate::{data, rpc, self_check, web};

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
    Certificate(#[from] TlsError),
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
    keys: KeyRing,
    principals: PrincipalMap,
    certificate: Option<ServerCertificate>,
    kerberos: Option<Kerberos>,
    pub(crate) listener: TcpListener,
    address: SocketAddr,
}

impl BoundGateway {
    pub(crate) async fn bind(settings: HdfsSettings) -> Result<Self, HdfsStartError> {
        settings.check().map_err(HdfsStartError::InvalidSettings)?;
        let keys = KeyRing::load(&settings)?;
        let principals = settings.principal_map().map_err(HdfsStartError::InvalidSettings)?;
        let certificate = settings.tls.as_ref().map(ServerCertificate::open).transpose()?;
        let kerberos = settings.kerberos.as_ref().map(Kerberos::load).transpose().map_err(HdfsStartError::Kerberos)?;
        let cannot_listen = |error| HdfsStartError::Listen { address: settings.listen, error };
        let listener = TcpListener::bind(settings.listen).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        Ok(Self { settings, keys, principals, certificate, kerberos, listener, address })
    }

    pub(crate) async fn serve(
        self,
        relay: Relay,
        host: String,
        namenode: Option<Arc<dyn LocalNamenode>>,
    ) -> HdfsGateway {
        let Self { settings, keys, principals, certificate, kerberos, listener, address } = self;
        let instance = hex::encode(random::<8>());
        let member = namenode.as_ref().map(|namenode| namenode.member());
        let key_fingerprint = keys.current().fingerprint();
        let accepted_fingerprints = keys.accepted_fingerprints();
        let peers =
            PeerGateways::new(GatewayDescription { instance, host, key_fingerprint, accepted_fingerprints, member });
        let relay = relay.with_hdfs_conventions(settings.hadoop_permissions);
        let client = relay.client().clone();
        let accounts = Accounts::new(client.clone(), settings.superusers.clone());
        let sign_ins = RateLimiter::new(Rate::SIGN_IN);
        let limits = settings.limits();
        let stop = CancellationToken::new();
        peers.refresh(&settings.peers).await;
        let state = Arc::new(GatewayState {
            identity: Authenticator { settings, relay, accounts, keys, principals, kerberos, sign_ins },
            peers,
            namenode,
            classes: client::ClassCache::new(client.admin()),
            metrics: HdfsMetrics::new(),
            turns: RequestTurns::of_runtime(),
            streams: Default::default(),
            stop: stop.clone(),
        });
        let http = HttpServer::new(certificate.as_ref(), limits, stop.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(run_background(state.clone(), address, certificate)));
        let metrics = state.metrics.connections.clone();
        let serve = move |stream, client, slot| serve(state.clone(), http.clone(), stream, client, slot);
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
async fn serve(
    state: Arc<GatewayState>,
    http: HttpServer,
    stream: TcpStream,
    client: SocketAddr,
    slot: ConnectionSlot,
) {
    let mut first = [0];
    let peek = tokio::time::timeout(state.settings().header_timeout, stream.peek(&mut first));
    let (Some(Ok(Ok(1))), Ok(gateway)) = (state.stop.run_until_cancelled(peek).await, stream.local_addr()) else {
        return;
    };
    let mut endpoints = Endpoints { client, gateway, owner: None };
    if first == [TLS_HANDSHAKE] && state.settings().tls.is_none() {
        return info!(%client, "connection refused: swebhdfs:// needs `tls` in [hdfs]");
    }
    if first != [TLS_HANDSHAKE] && !first[0].is_ascii_alphabetic() {
        return data::serve(&state, stream, endpoints, slot).await;
    }
    if endpoints.is_local() {
        let owner = tokio::task::block_in_place(|| socket_owner::find(&stream));
        endpoints.owner = owner.inspect_err(|error| debug!(%client, %error, "cannot identify a local client")).ok();
    }
    match first {
        [b'h'] => rpc::serve(state, stream, endpoints, slot).await,
        _ => web::serve(state, http, stream, endpoints, slot).await,
    }
}

async fn run_background(state: Arc<GatewayState>, address: SocketAddr, certificate: Option<ServerCertificate>) {
    let reload = async {
        if let Some(certificate) = certificate.clone() {
            match state.metrics.connections.watch(certificate).await {}
        }
    };
    tokio::join!(reload, self_check::run(&state, address, certificate.clone()));
}
