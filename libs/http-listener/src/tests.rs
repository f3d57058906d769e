use bytes::Bytes;
use http_body_util::Full;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::*;

const LIMITS: HttpLimits = HttpLimits {
    descriptors: DescriptorUse::Client,
    connections: 8,
    connections_per_address: 2,
    header_timeout: Duration::from_secs(60),
    idle_timeout: Duration::from_secs(60),
};

struct HelloServer {
    address: SocketAddr,
    metrics: HttpConnectionMetrics,
    /// Notified when the handler receives a request.
    request_received: Arc<Notify>,
    stop: CancellationToken,
    accept_task: JoinHandle<()>,
}

/// Starts a server that responds with "hello" once `gate` has a permit.
async fn serve(limits: HttpLimits, gate: Arc<Semaphore>) -> HelloServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let stop = CancellationToken::new();
    let metrics = HttpConnectionMetrics::default();
    let connection_stop = stop.clone();
    let request_received = Arc::new(Notify::new());
    let notify = request_received.clone();
    let serve = move |stream, peer, _| {
        let gate = gate.clone();
        let notify = notify.clone();
        serve_connection(stream, peer, limits, connection_stop.clone(), move |_: Request<Incoming>| {
            let gate = gate.clone();
            let notify = notify.clone();
            async move {
                notify.notify_one();
                let _permit = gate.acquire().await.expect("never closed");
                Response::new(Full::new(Bytes::from_static(b"hello")))
            }
        })
    };
    let accept_task = tokio::spawn(accept(listener, limits, metrics.clone(), stop.clone(), serve));
    HelloServer { address, metrics, request_received, stop, accept_task }
}

async fn get(stream: &mut TcpStream) -> String {
    stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("read");
    response
}

#[tokio::test]
async fn connection_over_address_limit_is_closed_and_counted() {
    let server = serve(LIMITS, Arc::new(Semaphore::new(9))).await;
    let mut connections = Vec::new();
    for _ in 0..2 {
        connections.push(TcpStream::connect(server.address).await.expect("connects"));
    }
    let mut excess_connection = TcpStream::connect(server.address).await.expect("the kernel connects");
    assert_eq!(
        excess_connection.read(&mut [0; 1]).await.unwrap_or(0),
        0,
        "the excess connection must be closed (invariant 1)"
    );
    assert_eq!(server.metrics.refused.get(), 1);
    assert!(get(&mut connections[0]).await.ends_with("hello"), "existing connections must still be served");
    server.stop.cancel();
    server.accept_task.await.expect("the server task exits");
    assert_eq!(server.metrics.open.get(), 0);
}

/// An idle keep-alive connection is not subject to the header timeout.
#[tokio::test(start_paused = true)]
async fn header_timeout_does_not_apply_between_requests() {
    const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
    let limits = HttpLimits { header_timeout: HEADER_TIMEOUT, idle_timeout: Duration::from_secs(120), ..LIMITS };
    let (mut client, server) = tokio::io::duplex(1 << 16);
    let peer = ([192, 0, 2, 1], 1).into();
    let handler = |_: Request<Incoming>| async { Response::new(Full::new(Bytes::from_static(b"hello"))) };
    let server_task = tokio::spawn(serve_connection(server, peer, limits, CancellationToken::new(), handler));
    for _ in 0..3 {
        client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("the connection is open");
        let mut response = Vec::new();
        while !response.ends_with(b"hello") {
            assert_ne!(
                client.read_buf(&mut response).await.expect("read"),
                0,
                "an idle connection must stay open (invariant 2)"
            );
        }
        tokio::time::sleep(HEADER_TIMEOUT * 5).await;
    }
    client.write_all(b"GET / HTTP/1.1\r\nhost: ").await.expect("the connection is open");
    let started = tokio::time::Instant::now();
    client.read_to_end(&mut Vec::new()).await.expect("closed");
    // The deadline also depends on the real clock, which is not paused.
    assert!(
        (HEADER_TIMEOUT / 2..HEADER_TIMEOUT * 2).contains(&started.elapsed()),
        "invariant 2: {:?}",
        started.elapsed()
    );
    server_task.await.expect("the server task exits");
}

#[tokio::test]
async fn incomplete_headers_time_out() {
    let limits = HttpLimits { header_timeout: Duration::from_millis(50), ..LIMITS };
    let server = serve(limits, Arc::new(Semaphore::new(9))).await;
    let mut slow_client = TcpStream::connect(server.address).await.expect("connects");
    slow_client.write_all(b"GET / HTTP/1.1\r\nhost: ").await.expect("sent");
    let mut response = Vec::new();
    slow_client.read_to_end(&mut response).await.expect("closed");
    assert!(!response.ends_with(b"hello"), "incomplete headers must not be served (invariant 2)");
    server.stop.cancel();
    server.accept_task.await.expect("the server task exits");
}

#[tokio::test(start_paused = true)]
async fn silent_connection_is_closed_after_the_header_timeout() {
    let (_client, server) = tokio::io::duplex(64);
    let limits = HttpLimits { header_timeout: Duration::from_secs(10), ..LIMITS };
    let started = tokio::time::Instant::now();
    let handler = |_| async { Response::new(Full::new(Bytes::new())) };
    serve_connection(server, ([192, 0, 2, 1], 1).into(), limits, CancellationToken::new(), handler).await;
    assert_eq!(started.elapsed(), limits.header_timeout);
}

#[tokio::test]
async fn shutdown_waits_for_request_in_flight() {
    let gate = Arc::new(Semaphore::new(0));
    let server = serve(LIMITS, gate.clone()).await;
    let mut stream = TcpStream::connect(server.address).await.expect("connects");
    stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
    server.request_received.notified().await;
    server.stop.cancel();
    gate.add_permits(1);
    server.accept_task.await.expect("the server task exits");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("read");
    assert!(response.ends_with("hello"), "invariant 3: {response}");
}

#[test]
fn metrics_are_registered_under_their_names() {
    let mut registry = Registry::with_prefix("ashlar_x");
    let connections = HttpConnectionMetrics::default();
    connections.register(&mut registry);
    connections.refused.inc();
    let text = telemetry::text(&registry);
    for line in ["ashlar_x_connections 0", "ashlar_x_refused_connections_total 1", "# EOF"] {
        assert!(text.lines().any(|actual| actual == line), "{line} in {text}");
    }
}

/// Some clients lose the next response unless `100 Continue` comes first.
#[tokio::test]
async fn empty_body_gets_100_continue() {
    let server = serve(LIMITS, Arc::new(Semaphore::new(9))).await;
    let mut stream = TcpStream::connect(server.address).await.expect("connects");
    for length in ["", "content-length: 0\r\n"] {
        let head = format!("PUT / HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\n{length}\r\n");
        stream.write_all(head.as_bytes()).await.expect("sent");
        let mut response = Vec::new();
        while !response.ends_with(b"hello") {
            assert_ne!(stream.read_buf(&mut response).await.expect("read"), 0);
        }
        let response = String::from_utf8(response).expect("valid UTF-8");
        assert!(response.starts_with("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200"), "invariant 5: {response}");
    }
    server.stop.cancel();
    server.accept_task.await.expect("the server task exits");
}
