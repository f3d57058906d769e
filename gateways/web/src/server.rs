//! The HTTP server of one node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access_keys::{SealingKey, SecretError};
use async_recursion::async_recursion as boxed;
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use axum::routing::get;
use http_listener::{
    HttpConnectionMetrics, HttpListener, HttpPeer, MinBodyRate, Networks, PacedBody, ServerCertificate, TlsError,
};
use hyper::body::Incoming;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;
use tracing::info;

use crate::cluster::ClusterMonitor;
use crate::origin::{self, RequestOrigin};
use crate::probes::{self, MetricsRefresher, Probes, ReadinessProbe};
use crate::settings::HttpSettings;
use crate::site::{self, Site};
use crate::verdict::HealthProbe;

const MIN_BODY_RATE: MinBodyRate = MinBodyRate { rate: 1 << 10, grace: Duration::from_secs(30) };

/// An error that prevents the server from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid configuration: {0}")]
    Config(String),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot bind {address}: {source}; is another process using the address?")]
    Listen { address: SocketAddr, source: std::io::Error },
}

/// The sources of the metrics, health and pages that a node serves.
pub struct NodeEndpoints {
    /// The subject of the health state: `cluster` or `datanode`.
    pub verdict_of: &'static str,
    /// The metrics of the node.
    pub registry: Registry,
    pub refresh_metrics: MetricsRefresher,
    pub health_probe: HealthProbe,
    pub readiness_probe: ReadinessProbe,
    /// The backend of the web page, on namenodes only. The page also requires `secrets_key` in the settings.
    pub pages: Option<SiteBackend>,
}

/// The web page's access to the cluster.
#[derive(Debug)]
pub struct SiteBackend {
    pub cluster: ClusterMonitor,
    /// The configuration of the page's client.
    pub config: client::Config,
    /// The providers at which people can sign in.
    pub providers: Vec<oidc::WebClient>,
}

impl std::fmt::Debug for NodeEndpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeEndpoints").field("verdict_of", &self.verdict_of).finish_non_exhaustive()
    }
}

/// A running HTTP server.
#[derive(Debug)]
pub struct HttpServer {
    address: SocketAddr,
    certificate: Option<ServerCertificate>,
    stop: CancellationToken,
    accept_task: JoinHandle<()>,
    site: Option<Arc<Site>>,
}

impl HttpServer {
    /// Starts the server, or returns `None` if the settings have no address. Cancelling `stop` shuts it down. Closing
    /// it cancels `stop`, and thus the tasks that the node runs for it.
    #[boxed]
    pub async fn open(
        settings: &HttpSettings,
        endpoints: NodeEndpoints,
        stop: CancellationToken,
    ) -> Result<Option<Self>, Error> {
        settings.check().map_err(Error::Config)?;
        let Some(address) = settings.listen else { return Ok(None) };
        let certificate = settings.tls.as_ref().map(ServerCertificate::open).transpose()?;
        let listen_error = |source| Error::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(listen_error)?;
        let address = listener.local_addr().map_err(listen_error)?;
        let NodeEndpoints { verdict_of, mut registry, refresh_metrics, health_probe, readiness_probe, pages } =
            endpoints;
        let site = match (pages, &settings.secrets_key) {
            (Some(SiteBackend { cluster, config, providers }), Some(path)) => {
                Some(Site::new(config, cluster, providers, SealingKey::load(path)?, settings.session_timeout))
            }
            (_, _) => None,
        };
        let metrics = HttpConnectionMetrics::default();
        metrics.register(registry.sub_registry_with_prefix("ashlar_http"));
        let mut router = router(
            Arc::new(Probes::new(registry, verdict_of, refresh_metrics, health_probe, site.clone())),
            readiness_probe,
        );
        if let Some(site) = &site {
            router = router.merge(site::router(Arc::clone(site)));
        }
        let filter =
            RequestFilter { has_tls: certificate.is_some(), metrics_from: Arc::new(settings.metrics_from.clone()) };
        let handler = move |request, peer| filter.clone().handle(router.clone(), request, peer);
        let server = HttpListener { listener, certificate: certificate.clone(), limits: settings.limits(), metrics };
        let accept_task = tokio::spawn(server.run(stop.clone(), handler));
        info!(%address, tls = certificate.is_some(), web_page = site.is_some(), "serving metrics and health");
        Ok(Some(Self { address, certificate, stop, accept_task, site }))
    }

    /// Returns the bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the server certificate, or `None` without TLS.
    pub fn certificate(&self) -> Option<ServerCertificate> {
        self.certificate.clone()
    }

    /// Returns whether the web page is served.
    pub fn has_pages(&self) -> bool {
        self.site.is_some()
    }

    /// Stops the server, after a limited wait for requests in progress.
    pub async fn close(self) {
        self.stop.cancel();
        // A panic of the task has been reported by the runtime.
        self.accept_task.await.ok();
        if let Some(site) = self.site {
            site.close().await;
        }
    }
}

pub(crate) fn router(probes: Arc<Probes>, readiness: ReadinessProbe) -> Router {
    Router::new()
        .route("/metrics", get(probes::metrics))
        .route("/healthz", get(probes::health))
        .with_state(probes)
        .route("/livez", get(probes::liveness))
        .with_state(readiness)
}

/// The checks that a request passes before it is routed.
#[derive(Debug, Clone)]
struct RequestFilter {
    has_tls: bool,
    metrics_from: Arc<Networks>,
}

impl RequestFilter {
    async fn handle(self, router: Router, mut request: Request<Incoming>, peer: HttpPeer) -> Response<Body> {
        if let Some(rejection) = origin::screen_request(&request, peer, self.has_tls) {
            return rejection;
        }
        let origin = RequestOrigin::new(&request, peer, &self.metrics_from);
        request.extensions_mut().insert(origin);
        match router.oneshot(request.map(|body| PacedBody::new(body, MIN_BODY_RATE, Counter::default()))).await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }
}
