//! A minimal HTTP object server as a baseline: it serves bytes from memory and discards uploads.

use std::net::SocketAddr;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use types::ByteSize;

use super::connection::{GeneratedBody, empty, repeated_body};
use crate::bench::limits::CHUNK_BYTES;

pub(super) struct BaselineServer {
    address: SocketAddr,
    stop: CancellationToken,
    accept_task: JoinHandle<anyhow::Result<()>>,
}

impl BaselineServer {
    /// Starts a server on a free loopback port that answers every GET with `size` bytes.
    pub(super) async fn start(size: ByteSize) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let stop = CancellationToken::new();
        let accept_task = tokio::spawn(accept(listener, size.get(), stop.clone()));
        Ok(Self { address, stop, accept_task })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) async fn stop(self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.accept_task.await?
    }
}

async fn accept(listener: TcpListener, size: u64, stop: CancellationToken) -> anyhow::Result<()> {
    let chunk = Bytes::from(vec![7; CHUNK_BYTES]);
    let tracker = TaskTracker::new();
    loop {
        let (stream, _) = tokio::select! {
            () = stop.cancelled() => break,
            connection = listener.accept() => connection?,
        };
        stream.set_nodelay(true)?;
        let chunk = chunk.clone();
        let stop = stop.clone();
        tracker.spawn(async move {
            let service = service_fn(move |request| handle_request(request, chunk.clone(), size));
            tokio::select! {
                () = stop.cancelled() => {}
                // Clients disconnect at the end of each run.
                _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service) => {}
            }
        });
    }
    tracker.close();
    tracker.wait().await;
    Ok(())
}

async fn handle_request(
    request: Request<Incoming>,
    chunk: Bytes,
    size: u64,
) -> anyhow::Result<Response<GeneratedBody>> {
    if request.method() == Method::GET {
        let body = repeated_body(chunk, size);
        return Ok(Response::builder().header(CONTENT_LENGTH, size).body(body)?);
    }
    let mut body = request.into_body();
    while let Some(frame) = body.frame().await {
        frame?;
    }
    Ok(Response::new(empty()))
}
