//! The HTTP servers of namenodes and datanodes.

use std::sync::Arc;

use ::datanode::Datanode;
use ::namenode::Namenode;
use futures::FutureExt as _;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;
use web::{ClusterMonitor, HealthVerdict, HttpServer, HttpSettings, NodeEndpoints, SiteBackend};

use super::certificate;
use crate::base::exit::CliError;

fn http_error(error: web::Error) -> CliError {
    CliError::Failed(format!("http: {error}"))
}

/// Starts the HTTP server of a namenode, if configured. Its health endpoint covers the whole cluster.
pub(super) async fn namenode(
    settings: &HttpSettings,
    registry: Registry,
    server: &Namenode,
    config: client::Config,
) -> Result<Option<HttpServer>, CliError> {
    let stop = CancellationToken::new();
    let probe = server.probe();
    let cluster = ClusterMonitor::watch(config.clone(), stop.clone());
    let refresh_metrics = Arc::new(move || {
        let probe = probe.clone();
        async move { probe.observe().await }.boxed()
    });
    let health_probe = cluster.health_probe();
    let pages = Some(SiteBackend { cluster, config: config.clone(), providers: server.probe().web_clients() });
    let probe = server.probe();
    let readiness_probe = Arc::new(move || {
        probe.lacks_keys_of_others().then_some("this namenode lacks encryption keys that others may hold")
    });
    let endpoints =
        NodeEndpoints { verdict_of: "cluster", registry, refresh_metrics, health_probe, readiness_probe, pages };
    let http = HttpServer::open(settings, endpoints, stop).await.map_err(http_error)?;
    Ok(http.inspect(|http| certificate::watch(http.certificate(), "namenode", http.address(), &config)))
}

/// Starts the HTTP server of a datanode, if configured. Its health endpoint covers only that datanode.
pub(super) async fn datanode(
    settings: &HttpSettings,
    registry: Registry,
    server: &Datanode,
    config: &client::Config,
) -> Result<Option<HttpServer>, CliError> {
    let probe = server.probe();
    let health_source = server.probe();
    let refresh_metrics = Arc::new(move || {
        probe.observe();
        async {}.boxed()
    });
    let health_probe = Arc::new(move || {
        let (is_serving, reasons) = health_source.health();
        async move { HealthVerdict::of(is_serving, reasons) }.boxed()
    });
    let endpoints = NodeEndpoints {
        verdict_of: "datanode",
        registry,
        refresh_metrics,
        health_probe,
        readiness_probe: Arc::new(|| None),
        pages: None,
    };
    let http = HttpServer::open(settings, endpoints, CancellationToken::new()).await.map_err(http_error)?;
    Ok(http.inspect(|http| certificate::watch(http.certificate(), "datanode", http.address(), config)))
}
