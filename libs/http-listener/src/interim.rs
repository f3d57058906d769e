//! `100 Continue` for a request that expects it and has no body. hyper sends it when the body is read, so never for an empty
//! one, which HTTP allows. botocore up to 1.43, and with it the AWS CLI, then loses the answer to its next request.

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
    /// Called when the head of a request was read, before any byte of its answer is written.
    pub(crate) fn examine<B: Body>(&self, request: &Request<B>) {
        let expects = request.headers().get(EXPECT);
        let expects = expects.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        if expects && request.version() == Version::HTTP_11 && request.body().is_end_stream() {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

/// A stream that writes the interim response ahead of the next answer.
pub(crate) struct Interim<S> {
    stream: S,
    requested: InterimRequest,
    /// Bytes of the interim response that are still to be written.
    left: &'static [u8],
    /// Whether everything that was written has left. Else an earlier answer to a client that does not wait for answers is
    /// under way, and nothing may get into the midst of it.
    flushed: bool,
}

impl<S: AsyncWrite + Unpin> Interim<S> {
    pub(crate) fn new(stream: S, requested: InterimRequest) -> Self {
        Self { stream, requested, left: &[], flushed: true }
    }

    fn poll_interim(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.requested.0.swap(false, Ordering::Relaxed) && self.flushed {
            self.left = CONTINUE;
        }
        while !self.left.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, self.left))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.left = &self.left[written..];
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Interim<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Interim<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(context))?;
        self.flushed = false;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(context))?;
        self.flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    /// Without vectored writes, hyper copies every body into a buffer of its own.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_interim(context))?;
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.flushed = true;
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
    fn only_an_empty_body_that_is_waited_for_needs_the_interim_response() {
        let requested = |expect: &str, version, body: &'static [u8]| {
            let request = Request::builder().version(version).header(EXPECT, expect);
            let asked = InterimRequest::default();
            asked.examine(&request.body(Full::new(bytes::Bytes::from_static(body))).expect("legal"));
            asked.0.load(Ordering::Relaxed)
        };
        assert!(requested("100-Continue", Version::HTTP_11, b""));
        assert!(!requested("100-continue", Version::HTTP_11, b"x"), "hyper sends it when the body is read");
        assert!(!requested("100-continue", Version::HTTP_10, b"") && !requested("", Version::HTTP_11, b""));
    }

    #[tokio::test]
    async fn nothing_gets_into_the_midst_of_an_answer() {
        let (mut peer, ours) = tokio::io::duplex(1024);
        let requested = InterimRequest::default();
        let mut ours = Interim::new(ours, requested.clone());
        let request = Request::builder().header(EXPECT, "100-continue").body(Empty::<bytes::Bytes>::new());
        let request = request.expect("legal");
        requested.examine(&request);
        ours.write_all(b"first half, ").await.expect("there is room");
        requested.examine(&request);
        ours.write_all(b"second half").await.expect("there is room");
        ours.flush().await.expect("there is room");
        requested.examine(&request);
        ours.flush().await.expect("there is room");
        drop(ours);
        let mut received = String::new();
        peer.read_to_string(&mut received).await.expect("text");
        let interim = "HTTP/1.1 100 Continue\r\n\r\n";
        assert_eq!(received, format!("{interim}first half, second half{interim}"));
    }

    #[tokio::test]
    async fn the_interim_response_precedes_a_vectored_write_and_does_not_split_a_response() {
        let requested = InterimRequest::default();
        let mut ours = Interim::new(Vec::new(), requested.clone());
        assert!(ours.is_write_vectored());
        for _ in 0..2 {
            requested.0.store(true, Ordering::Relaxed);
            assert_eq!(ours.write_vectored(&[IoSlice::new(b"a"), IoSlice::new(b"b")]).await.expect("writes"), 2);
        }
        assert_eq!(ours.stream, [CONTINUE, b"abab"].concat());
    }
}
