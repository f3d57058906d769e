//! Tests of the server over a real socket.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::health::Health;
use futures::FutureExt as _;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use crate::{Error, HealthVerdict, HttpServer, HttpSettings, NodeEndpoints};

fn settings() -> HttpSettings {
    HttpSettings { listen: Some(([127, 0, 0, 1], 0).into()), ..HttpSettings::default() }
}

/// Returns endpoints with one sampled metric and a health state that worsens with each query.
fn endpoints() -> NodeEndpoints {
    let mut registry = Registry::default();
    let level = Gauge::<i64>::default();
    registry.register("ashlar_datanode_level", "A number", level.clone());
    let queries = Arc::new(AtomicUsize::new(0));
    NodeEndpoints {
        verdict_of: "datanode",
        registry,
        readiness_probe: Arc::new(|| Some("it is busy")),
        refresh_metrics: Arc::new(move || {
            level.set(42);
            async {}.boxed()
        }),
        health_probe: Arc::new(move || {
            let queries = queries.fetch_add(1, Ordering::Relaxed);
            let reasons = (0..queries).map(|index| format!("trouble {index}")).collect();
            async move { HealthVerdict::of(queries < 2, reasons) }.boxed()
        }),
        pages: None,
    }
}

async fn send(server: &HttpServer, head: &str) -> String {
    let mut stream = TcpStream::connect(server.address()).await.expect("connects");
    stream.write_all(head.as_bytes()).await.expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("read");
    response
}

async fn get(server: &HttpServer, path: &str) -> String {
    send(server, &format!("GET {path} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n")).await
}

async fn open() -> HttpServer {
    HttpServer::open(&settings(), endpoints(), CancellationToken::new())
        .await
        .expect("the server starts")
        .expect("an address is set")
}

#[tokio::test]
async fn healthz_fails_only_when_unavailable() {
    let server = open().await;
    let healthy = get(&server, "/healthz").await;
    let degraded = get(&server, "/healthz").await;
    let unavailable = get(&server, "/healthz").await;
    assert!(healthy.starts_with("HTTP/1.1 200") && healthy.contains(r#"{"health":"healthy","reasons":[]}"#));
    assert!(degraded.starts_with("HTTP/1.1 200") && degraded.contains(r#""reasons":["trouble 0"]"#), "{degraded}");
    assert!(unavailable.starts_with("HTTP/1.1 503") && unavailable.contains("unavailable"), "{unavailable}");
    assert!(get(&server, "/livez").await.ends_with("alive\n"), "liveness does not depend on health");
    let readiness = get(&server, "/livez?ready=1").await;
    assert!(readiness.starts_with("HTTP/1.1 503") && readiness.ends_with("not ready: it is busy\n"), "{readiness}");
    server.close().await;
}

#[tokio::test]
async fn metrics_include_samples_and_health() {
    let server = open().await;
    get(&server, "/healthz").await;
    let text = get(&server, "/metrics").await;
    for line in [
        "ashlar_datanode_level 42",
        "ashlar_datanode_health{verdict=\"degraded\"} 1",
        "ashlar_datanode_health{verdict=\"healthy\"} 0",
        "ashlar_datanode_health_reasons 1",
        "ashlar_http_connections 1",
    ] {
        assert!(text.lines().any(|actual| actual == line), "{line} in {text}");
    }
    server.close().await;
}

#[tokio::test]
async fn documented_metrics_exist() {
    let endpoints = NodeEndpoints { verdict_of: "cluster", ..endpoints() };
    let server = HttpServer::open(&settings(), endpoints, CancellationToken::new())
        .await
        .expect("the server starts")
        .expect("an address is set");
    let metrics = get(&server, "/metrics").await;
    for prefix in ["ashlar_cluster_", "ashlar_http_"] {
        let exported_names = telemetry::names_in(&metrics, prefix);
        for text in [
            include_str!("../../../docs/operations/alerts.yml"),
            include_str!("../../../docs/operations/grafana.json"),
            include_str!("../../../docs/operations/monitoring.md"),
        ] {
            let documented_names = telemetry::names_in(text, prefix);
            assert!(
                documented_names.is_subset(&exported_names),
                "{:?}",
                documented_names.difference(&exported_names).collect::<Vec<_>>()
            );
        }
    }
    server.close().await;
}

#[tokio::test]
async fn server_survives_malformed_requests() {
    let server = open().await;
    for host in ["evil.example", "evil.example:8030", "127.0.0.1.evil.example"] {
        let response =
            send(&server, &format!("GET /metrics HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n")).await;
        assert!(response.starts_with("HTTP/1.1 421"), "invariant 3: {response}");
    }
    for host in ["localhost:8030", "[::1]:8030", "127.0.0.1"] {
        let response =
            send(&server, &format!("GET /livez HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    assert!(get(&server, "/no/such/page").await.starts_with("HTTP/1.1 404"));
    let post_response =
        send(&server, "POST /healthz HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
            .await;
    assert!(post_response.starts_with("HTTP/1.1 405"), "{post_response}");
    let large_request =
        format!("GET / HTTP/1.1\r\nhost: localhost\r\nx: {}\r\nconnection: close\r\n\r\n", "y".repeat(20_000));
    assert!(send(&server, &large_request).await.starts_with("HTTP/1.1 431"));
    assert!(send(&server, "\0\u{1}rubbish\r\n\r\n").await.starts_with("HTTP/1.1 400"));
    assert!(get(&server, "/livez").await.ends_with("alive\n"), "invariant 4");
    server.close().await;
}

#[tokio::test]
async fn listening_is_optional_and_needs_loopback_or_tls() {
    let public_settings = HttpSettings { listen: Some(([0, 0, 0, 0], 0).into()), ..HttpSettings::default() };
    let error = HttpServer::open(&public_settings, endpoints(), CancellationToken::new())
        .await
        .expect_err("TLS is required (invariant 1)");
    assert!(matches!(error, Error::Config(_)), "{error}");
    let server = HttpServer::open(&HttpSettings::default(), endpoints(), CancellationToken::new())
        .await
        .expect("valid settings");
    assert!(server.is_none());
}

#[test]
fn health_state_follows_from_reasons() {
    assert_eq!(HealthVerdict::of(true, vec![]).health, Health::Healthy);
    assert_eq!(HealthVerdict::of(true, vec!["x".to_owned()]).health, Health::Degraded);
    assert_eq!(HealthVerdict::of(false, vec![]).health, Health::Unavailable);
}

#[tokio::test]
async fn forwarded_request_gets_no_metrics_or_reasons() {
    let server = open().await;
    let get_forwarded = async |path: &str| {
        let head = format!("GET {path} HTTP/1.1\r\nhost: a.example\r\nx-forwarded-for: 127.0.0.1\r\n");
        send(&server, &format!("{head}connection: close\r\n\r\n")).await
    };
    assert!(get_forwarded("/metrics").await.starts_with("HTTP/1.1 403"), "invariant 5");
    get(&server, "/healthz").await;
    let health = get_forwarded("/healthz").await;
    assert!(health.starts_with("HTTP/1.1 200") && health.ends_with("{\"health\":\"degraded\"}\n"), "{health}");
    server.close().await;
}
