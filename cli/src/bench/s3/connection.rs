//! A minimal HTTP client connection.

use std::convert::Infallible;
use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures::stream;
use http::header::{CONTENT_LENGTH, HOST};
use http::{Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Empty, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;

/// A body that is generated while it is sent.
pub(super) type GeneratedBody = UnsyncBoxBody<Bytes, Infallible>;

pub(super) struct BenchHttpConnection {
    host: String,
    sender: SendRequest<GeneratedBody>,
    /// The task that drives the connection. It ends when the sender is dropped.
    task: JoinHandle<()>,
}

/// The address of a server, and for HTTPS the connector that trusts its certificate.
#[derive(Clone)]
pub(super) struct BenchEndpoint {
    pub(super) address: SocketAddr,
    pub(super) tls: Option<TlsConnector>,
}

impl BenchHttpConnection {
    pub(super) async fn open(&BenchEndpoint { address, ref tls }: &BenchEndpoint) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = match tls {
            Some(tls) => Either::Left(tls.connect(address.ip().into(), stream).await.with_context(|| {
                format!(
                    "cannot connect with TLS; the certificate must be self-signed, for {}, and no authority",
                    address.ip()
                )
            })?),
            None => Either::Right(stream),
        };
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        let task = tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection of the benchmark ended early");
            }
        });
        Ok(Self { host: address.to_string(), sender, task })
    }

    /// Sends a PUT of `length` bytes that repeat `chunk`, or a GET. Returns the length of the response body.
    pub(super) async fn transfer(
        &mut self,
        method: &Method,
        target: &str,
        (chunk, length): (&Bytes, u64),
    ) -> anyhow::Result<u64> {
        let (body, length) =
            if *method == Method::PUT { (repeated_body(chunk.clone(), length), length) } else { (empty(), 0) };
        let mut response = self.send(method, target, body, length).await?;
        let mut received_bytes = 0;
        while let Some(frame) = response.frame().await {
            received_bytes += frame?.data_ref().map_or(0, |data| data.len() as u64);
        }
        Ok(received_bytes)
    }

    pub(super) async fn get_text(&mut self, target: &str) -> anyhow::Result<String> {
        let response = self.send(&Method::GET, target, empty(), 0).await?;
        Ok(String::from_utf8(response.collect().await?.to_bytes().into())?)
    }

    async fn send(
        &mut self,
        method: &Method,
        target: &str,
        body: GeneratedBody,
        length: u64,
    ) -> anyhow::Result<hyper::body::Incoming> {
        let mut request = Request::builder().method(method).uri(target).header(HOST, &self.host);
        if *method == Method::PUT {
            request = request.header(CONTENT_LENGTH, length);
        }
        self.sender.ready().await?;
        let response = self.sender.send_request(request.body(body)?).await?;
        if response.status() != StatusCode::OK {
            let status = response.status();
            let error_body = response.into_body().collect().await?.to_bytes();
            bail!("{method} {target} was answered {status}: {}", String::from_utf8_lossy(&error_body));
        }
        Ok(response.into_body())
    }
}

impl Drop for BenchHttpConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) fn empty() -> GeneratedBody {
    Empty::new().boxed_unsync()
}

/// Returns a body of `length` bytes that repeats `chunk`.
pub(super) fn repeated_body(chunk: Bytes, length: u64) -> GeneratedBody {
    let frames = stream::unfold(length, move |remaining| {
        let part = chunk.slice(..chunk.len().min(usize::try_from(remaining).unwrap_or(usize::MAX)));
        async move { (remaining > 0).then(|| (Ok(Frame::data(part.clone())), remaining - part.len() as u64)) }
    });
    StreamBody::new(frames).boxed_unsync()
}
