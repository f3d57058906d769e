//! Sends `100 Continue` for a request that expects it but has no body.
//!
//! hyper sends it only when the body is read, and so never for an empty one. HTTP allows that, but botocore up to 1.43,
//! and thus the AWS CLI, then loses the response to its next request.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use http::header::EXPECT;
use http::{Request, Version};
use hyper::body::Body;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Requests the interim response from the stream of a connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct InterimRequest(Arc<AtomicBool>);

impl InterimRequest {
    /// Requests the interim response if needed. Must be called after the headers are read and before the response is
    /// written.
    pub(crate) fn request_if_expected<B: Body>(&self, request: &Request<B>) {
        let expects_continue = request.headers().get(EXPECT);
        let expects_continue =
            expects_continue.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        if expects_continue && request.version() == Version::HTTP_11 && request.body().is_end_stream() {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

/// A stream that writes a requested interim response before the next response.
pub(crate) struct InterimStream<S> {
    stream: S,
    interim_request: InterimRequest,
    /// The unwritten part of the interim response.
    remaining: &'static [u8],
    /// Whether all earlier writes were flushed. If not, the response to a pipelined request is in progress and must not
    /// be split.
    is_flushed: bool,
}

impl<S: AsyncWrite + Unpin> InterimStream<S> {
    pub(crate) fn new(stream: S, interim_request: InterimRequest) -> Self {
        Self { stream, interim_request, remaining: &[], is_flushed: true }
    }

    fn poll_interim(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.interim_request.0.swap(false, Ordering::Relaxed) && self.is_flushed {
            self.remaining = CONTINUE;
        }
        while !self.remaining.is_empty() {
            let bytes_written = ready!(Pin::new(&mut self.stream).poll_write(context, self.remaining))?;
            if bytes_written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.remaining = &self.remaining[bytes_written..];
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for InterimStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InterimStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(context))?;
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(context))?;
        self.is_flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    /// Without vectored writes, hyper copies every body into a buffer of its own.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_interim(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{Empty, Full};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn only_empty_http11_body_needs_interim_response() {
        let needs_interim = |expect: &str, version, body: &'static [u8]| {
            let request = Request::builder().version(version).header(EXPECT, expect);
            let flag = InterimRequest::default();
            flag.request_if_expected(
                &request.body(Full::new(bytes::Bytes::from_static(body))).expect("a valid request"),
            );
            flag.0.load(Ordering::Relaxed)
        };
        assert!(needs_interim("100-Continue", Version::HTTP_11, b""));
        assert!(!needs_interim("100-continue", Version::HTTP_11, b"x"), "hyper handles requests with a body");
        assert!(!needs_interim("100-continue", Version::HTTP_10, b"") && !needs_interim("", Version::HTTP_11, b""));
    }

    #[tokio::test]
    async fn interim_response_never_splits_a_response() {
        let (mut peer, server) = tokio::io::duplex(1024);
        let interim_request = InterimRequest::default();
        let mut server = InterimStream::new(server, interim_request.clone());
        let request = Request::builder().header(EXPECT, "100-continue").body(Empty::<bytes::Bytes>::new());
        let request = request.expect("a valid request");
        interim_request.request_if_expected(&request);
        server.write_all(b"first half, ").await.expect("the write succeeds");
        interim_request.request_if_expected(&request);
        server.write_all(b"second half").await.expect("the write succeeds");
        server.flush().await.expect("the write succeeds");
        interim_request.request_if_expected(&request);
        server.flush().await.expect("the write succeeds");
        drop(server);
        let mut received = String::new();
        peer.read_to_string(&mut received).await.expect("valid UTF-8");
        let interim = "HTTP/1.1 100 Continue\r\n\r\n";
        assert_eq!(received, format!("{interim}first half, second half{interim}"));
    }

    #[tokio::test]
    async fn interim_response_precedes_a_vectored_write() {
        let interim_request = InterimRequest::default();
        let mut server = InterimStream::new(Vec::new(), interim_request.clone());
        assert!(server.is_write_vectored());
        for _ in 0..2 {
            interim_request.0.store(true, Ordering::Relaxed);
            assert_eq!(server.write_vectored(&[IoSlice::new(b"a"), IoSlice::new(b"b")]).await.expect("writes"), 2);
        }
        assert_eq!(server.stream, [CONTINUE, b"abab"].concat());
    }
}
