//! Draining the unread body of a request that was answered early.
//!
//! A client that is still sending does not read the response. Closing the connection at that point resets it, and the
//! client never sees the error. A limited amount of the body is therefore read and discarded, as long as it arrives
//! quickly. A stalled client gets its response within seconds.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, EXPECT};
use http::{HeaderValue, Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use nonpoison::Mutex;
use tokio::time::{Instant, timeout_at};

/// The maximum number of bytes drained from one body, which covers the part size of most clients.
const MAX_DRAIN_BYTES: u64 = 16 << 20;
/// The base timeout of a drain.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of received bytes that extend the timeout by one second.
const DRAIN_RATE: u64 = 64 << 10;

/// Receives the unread remainder of a [`DrainableBody`] and drains it.
pub(crate) struct BodyDrainer<B> {
    slot: Arc<Mutex<Option<UnreadBody<B>>>>,
    /// Whether the client waits for `100 Continue` before it sends the body.
    expects_continue: bool,
    version: Version,
}

struct UnreadBody<B> {
    body: B,
    /// Whether the body was polled, which sends `100 Continue`.
    was_polled: bool,
    /// Whether reading failed before the end of the body.
    has_failed: bool,
}

/// A body that passes its unread remainder to a [`BodyDrainer`] when it is dropped.
pub(crate) struct DrainableBody<B> {
    unread: Option<UnreadBody<B>>,
    slot: Arc<Mutex<Option<UnreadBody<B>>>>,
}

pub(crate) fn make_drainable<B: Body<Data = Bytes> + Unpin>(
    request: Request<B>,
) -> (Request<DrainableBody<B>>, BodyDrainer<B>) {
    let slot = Arc::default();
    let version = request.version();
    let expect_header = request.headers().get(EXPECT);
    let expects_continue =
        expect_header.is_some_and(|expect_header| expect_header.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let drainer = BodyDrainer {
        slot: Arc::clone(&slot),
        expects_continue: expects_continue && version == Version::HTTP_11,
        version,
    };
    let request = request
        .map(|body| DrainableBody { unread: Some(UnreadBody { body, was_polled: false, has_failed: false }), slot });
    (request, drainer)
}

impl<B: Body<Data = Bytes> + Unpin> BodyDrainer<B> {
    /// Returns whether reading the body has failed.
    pub(crate) fn is_broken(&self) -> bool {
        self.slot.lock().as_ref().is_some_and(|unread| unread.has_failed)
    }

    /// Drains the body. If that does not reach its end, adds `Connection: close`, so that the client does not send its
    /// next request on a connection that is about to be closed.
    pub(crate) async fn drain_or_close<T>(self, response: &mut Response<T>) {
        let version = self.version;
        if !self.drain().await && version <= Version::HTTP_11 {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }

    /// Discards the remainder up to the limits, and returns whether the body ended. Reads nothing if the client is
    /// still waiting for `100 Continue`.
    async fn drain(self) -> bool {
        let unread = self.slot.lock().take();
        let Some(UnreadBody { mut body, was_polled, has_failed }) = unread else { return true };
        if has_failed || body.is_end_stream() || (self.expects_continue && !was_polled) {
            return !has_failed && body.is_end_stream();
        }
        let mut drained_bytes = 0;
        let started = Instant::now();
        while drained_bytes < MAX_DRAIN_BYTES {
            match timeout_at(started + DRAIN_TIMEOUT + Duration::from_secs(drained_bytes / DRAIN_RATE), body.frame())
                .await
            {
                Ok(None) => return true,
                Ok(Some(Err(_))) | Err(_) => return false,
                Ok(Some(Ok(frame))) => drained_bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            }
        }
        body.is_end_stream()
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for DrainableBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        let Some(unread) = this.unread.as_mut().filter(|unread| !unread.has_failed) else { return Poll::Ready(None) };
        unread.was_polled = true;
        let poll = Pin::new(&mut unread.body).poll_frame(context);
        match poll {
            Poll::Ready(None) => this.unread = None,
            Poll::Ready(Some(Err(_))) => unread.has_failed = true,
            Poll::Ready(Some(Ok(_))) | Poll::Pending => {}
        }
        poll
    }

    fn is_end_stream(&self) -> bool {
        self.unread.as_ref().is_none_or(|unread| unread.has_failed || unread.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.unread.as_ref().map_or_else(|| SizeHint::with_exact(0), |unread| unread.body.size_hint())
    }
}

impl<B> Drop for DrainableBody<B> {
    fn drop(&mut self) {
        if let Some(unread) = self.unread.take() {
            *self.slot.lock() = Some(unread);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::{StreamExt as _, stream};
    use http::StatusCode;
    use http_body_util::{Empty, StreamBody};
    use http_listener::HttpLimits;
    use hyper::body::Incoming;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_util::sync::CancellationToken;

    use super::*;

    const LIMITS: HttpLimits = HttpLimits {
        descriptors: http_listener::DescriptorUse::Client,
        connections: 1,
        connections_per_address: 1,
        header_timeout: Duration::from_secs(60),
        idle_timeout: Duration::from_secs(60),
    };

    /// Returns a request whose body has `chunk_count` chunks of 1 MiB, and a counter of the chunks read.
    fn chunked_request(
        chunk_count: u64,
        expects_continue: bool,
    ) -> (Request<impl Body<Data = Bytes, Error = Infallible> + Unpin>, Arc<AtomicU64>) {
        let chunks_read = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&chunks_read);
        let chunks = stream::iter(0..chunk_count).map(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
            Ok(Frame::data(Bytes::from(vec![0; 1 << 20])))
        });
        let expect_header = if expects_continue { "100-continue" } else { "" };
        let request = Request::builder().header(EXPECT, expect_header).body(StreamBody::new(Box::pin(chunks)));
        (request.expect("valid"), chunks_read)
    }

    #[tokio::test]
    async fn unread_body_is_drained_up_to_limit() {
        for (chunk_count, expects_continue, reads, expected, is_drained) in [
            (3, false, 0, 3, true),
            (3, false, 2, 3, true),
            (40, false, 1, 17, false),
            (3, true, 0, 0, false),
            (3, true, 1, 3, true),
        ] {
            let (request, chunks_read) = chunked_request(chunk_count, expects_continue);
            let (mut request, drainer) = make_drainable(request);
            for _ in 0..reads {
                request.body_mut().frame().await.expect("another frame").expect("infallible body");
            }
            drop(request);
            assert_eq!(drainer.drain().await, is_drained, "{chunk_count} {expects_continue} {reads}");
            assert_eq!(chunks_read.load(Ordering::Relaxed), expected, "{chunk_count} {expects_continue} {reads}");
        }
    }

    #[tokio::test]
    async fn fully_read_body_needs_no_drain() {
        let (request, _) = chunked_request(2, false);
        let (request, drainer) = make_drainable(request);
        assert_eq!(request.into_body().collect().await.expect("infallible body").to_bytes().len(), 2 << 20);
        assert!(drainer.slot.lock().is_none());
        assert!(drainer.drain().await);
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_body_does_not_delay_response() {
        let frames = stream::pending::<Result<Frame<Bytes>, Infallible>>();
        let (request, drainer) = make_drainable(Request::new(StreamBody::new(frames)));
        let started = Instant::now();
        drop(request);
        assert!(!drainer.drain().await);
        assert_eq!(started.elapsed(), DRAIN_TIMEOUT);
    }

    #[tokio::test]
    async fn failed_body_is_not_polled_again() {
        let frames = stream::iter([Err::<Frame<Bytes>, _>("it broke"), Ok(Frame::data(Bytes::from_static(b"x")))]);
        let (mut request, drainer) = make_drainable(Request::new(StreamBody::new(frames)));
        assert!(request.body_mut().frame().await.expect("an error frame").is_err());
        assert!(request.body_mut().frame().await.is_none());
        drop(request);
        assert!(!drainer.drain().await);
    }

    /// Sends `requests` to a server that rejects each without reading it, and returns its output until it closes the
    /// connection.
    async fn responses_to(requests: &[&[u8]]) -> String {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let handler = |request: Request<Incoming>| async {
            let (request, drainer) = make_drainable(request);
            drop(request);
            let mut response = Response::new(Empty::<Bytes>::new());
            *response.status_mut() = StatusCode::FORBIDDEN;
            drainer.drain_or_close(&mut response).await;
            response
        };
        let peer = ([192, 0, 2, 1], 1).into();
        let server_task =
            tokio::spawn(http_listener::serve_connection(server, peer, LIMITS, CancellationToken::new(), handler));
        for request in requests {
            client.write_all(request).await.expect("the request is written");
        }
        let mut output = String::new();
        client.read_to_string(&mut output).await.expect("the connection closes cleanly");
        server_task.await.expect("the server does not panic");
        output
    }

    #[tokio::test]
    async fn undrained_body_sets_connection_close() {
        let response =
            responses_to(&[b"PUT / HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 9\r\n\r\n"]).await;
        assert!(response.starts_with("HTTP/1.1 403") && response.contains("connection: close\r\n"), "{response}");

        let body = vec![0; 3 << 20];
        let head = format!("PUT / HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n", body.len());
        let responses =
            responses_to(&[head.as_bytes(), &body, b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"]).await;
        assert_eq!(responses.matches("HTTP/1.1 403").count(), 2, "{responses}");
        let (first_head, _) = responses.split_once("\r\n\r\n").expect("the response has headers");
        assert!(!first_head.contains("connection: close"), "{responses}");
    }
}
