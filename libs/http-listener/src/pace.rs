//! Enforces a minimum transfer rate on request bodies.
//!
//! Only the time spent waiting for the client counts, so a slow cluster does not penalize it.

use std::error::Error;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, Sleep};

/// The minimum rate at which a client must send a body.
#[derive(Debug, Clone, Copy)]
pub struct MinBodyRate {
    /// The minimum average rate in bytes per second. Must not be zero.
    pub rate: u64,
    /// The additional waiting time that each body is allowed once.
    pub grace: Duration,
}

/// A body that ends with [`BodyError::TooSlow`] if it falls behind its [`MinBodyRate`].
#[derive(Debug)]
pub struct PacedBody<B> {
    body: B,
    min_rate: MinBodyRate,
    bytes_received: u64,
    /// The metric that counts the bytes of all bodies.
    counter: Counter,
    wait_time: Duration,
    /// The start of the current wait for the client, if any.
    wait_start: Option<Instant>,
    deadline: Pin<Box<Sleep>>,
}

/// The reason why a body ended early.
#[derive(Debug)]
pub enum BodyError<E> {
    TooSlow,
    Broken(E),
}

impl<E> fmt::Display for BodyError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooSlow => "the request body arrived too slowly",
            Self::Broken(_) => "the connection broke",
        })
    }
}

impl<E: Error + 'static> Error for BodyError<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::TooSlow => None,
            Self::Broken(error) => Some(error),
        }
    }
}

impl<B> PacedBody<B> {
    pub fn new(body: B, min_rate: MinBodyRate, counter: Counter) -> Self {
        let deadline = Box::pin(tokio::time::sleep(min_rate.grace));
        Self { body, min_rate, bytes_received: 0, counter, wait_time: Duration::ZERO, wait_start: None, deadline }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for PacedBody<B> {
    type Data = Bytes;
    type Error = BodyError<B::Error>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(frame) => {
                if let Some(wait_start) = this.wait_start.take() {
                    this.wait_time += wait_start.elapsed();
                }
                let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()).and_then(Frame::data_ref);
                let length = data.map_or(0, |data| data.len() as u64);
                this.bytes_received += length;
                this.counter.inc_by(length);
                Poll::Ready(frame.map(|frame| frame.map_err(BodyError::Broken)))
            }
            Poll::Pending => {
                let wait_start = *this.wait_start.get_or_insert_with(Instant::now);
                let allowance = Duration::from_secs_f64(this.bytes_received as f64 / this.min_rate.rate as f64);
                let remaining_time = (this.min_rate.grace + allowance).saturating_sub(this.wait_time);
                this.deadline.as_mut().reset(wait_start + remaining_time);
                match this.deadline.as_mut().poll(context) {
                    Poll::Ready(()) => Poll::Ready(Some(Err(BodyError::TooSlow))),
                    Poll::Pending => Poll::Pending,
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{StreamExt as _, stream};
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    const MIN_RATE: MinBodyRate = MinBodyRate { rate: 100, grace: Duration::from_secs(10) };

    /// Sends `frame_count` frames of ten bytes, one per `interval`, and returns the number of bytes received.
    async fn send_body(frame_count: usize, interval: Duration) -> Result<usize, BodyError<Infallible>> {
        let frames = stream::iter(0..frame_count).then(move |_| async move {
            tokio::time::sleep(interval).await;
            Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[0; 10])))
        });
        let paced_body = PacedBody::new(StreamBody::new(Box::pin(frames)), MIN_RATE, Counter::default());
        paced_body.collect().await.map(|body| body.to_bytes().len())
    }

    #[tokio::test(start_paused = true)]
    async fn client_at_minimum_rate_is_never_cut_off() {
        assert_eq!(
            send_body(10_000, Duration::from_millis(100)).await.expect("the minimum rate is sufficient"),
            100_000
        );
        assert_eq!(send_body(1, Duration::from_secs(9)).await.expect("within the grace time"), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_client_is_cut_off() {
        let started = Instant::now();
        // Each second of waiting brings ten bytes, which earn only a tenth of a second.
        assert!(matches!(send_body(10_000, Duration::from_secs(1)).await, Err(BodyError::TooSlow)));
        assert_eq!(started.elapsed().as_secs(), 11);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_handler_does_not_count_against_the_client() {
        let frames = stream::iter((0..10).map(|_| Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"x")))));
        let counter = Counter::default();
        let mut paced_body = PacedBody::new(StreamBody::new(frames), MIN_RATE, counter.clone());
        let mut count = 0;
        while let Some(frame) = paced_body.frame().await {
            frame.expect("the frame is ready");
            count += 1;
            tokio::time::sleep(Duration::from_secs(60)).await;
        }
        assert_eq!((count, counter.get()), (10, 10));
    }

    #[tokio::test]
    async fn size_hint_is_preserved() {
        let body = http_body_util::Full::new(Bytes::from_static(b"abc"));
        assert_eq!(PacedBody::new(body, MIN_RATE, Counter::default()).size_hint().exact(), Some(3));
    }
}
