//! Counts the bytes of a request for its user and its bucket, and slows its bodies down to their bandwidth.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use nonpoison::Mutex;
use tokio::time::{Instant, Sleep};

use super::limits::Allowance;

/// A request extension that the bodies of the request share.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestMeter(Arc<Mutex<MeterState>>);

#[derive(Debug, Default)]
struct MeterState {
    reading: MeterReading,
    /// Those of the user and of the bucket.
    allowances: [Option<Allowance>; 2],
}

/// What a request has used.
#[derive(Debug, Clone, Default)]
pub(crate) struct MeterReading {
    /// The name or the uid of its user, once it is authenticated.
    pub(crate) user: Option<String>,
    /// The bytes of its own body and of the response.
    pub(crate) bytes: [u64; 2],
    pub(crate) is_throttled: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum LimitKind {
    User,
    Bucket,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum BodyDirection {
    Received,
    Sent,
}

impl RequestMeter {
    pub(super) fn set_user(&self, user: String) {
        self.0.lock().reading.user = Some(user);
    }

    /// Subjects the request to a limit, or returns the name of the value that refuses it.
    pub(super) fn limit(&self, kind: LimitKind, allowance: Allowance) -> Result<(), &'static str> {
        let now = Instant::now().into_std();
        let mut state = self.0.lock();
        allowance.admit(now).inspect_err(|_| state.reading.is_throttled = true)?;
        // A form has been read before its signer is known.
        allowance.charge(state.reading.bytes.iter().sum(), now);
        state.allowances[kind as usize] = Some(allowance);
        Ok(())
    }

    /// Ends the request. If it `was_denied`, it does not count for its bucket, whose limit strangers could otherwise use up.
    pub(crate) fn finish(&self, was_denied: bool) -> MeterReading {
        let MeterState { reading, allowances: [_, bucket] } = std::mem::take(&mut *self.0.lock());
        bucket.filter(|_| was_denied).into_iter().for_each(|bucket| bucket.refund(Instant::now().into_std()));
        reading
    }

    /// Takes the next piece from `data`, and returns it with the time for which it must be held back.
    fn charge(&self, direction: BodyDirection, data: &mut Bytes) -> (Bytes, Duration) {
        let mut state = self.0.lock();
        let allowances = || state.allowances.iter().flatten();
        let piece = data.split_to(allowances().map(Allowance::piece).fold(data.len(), usize::min));
        let delay = allowances().map(|allowance| allowance.charge(piece.len() as u64, Instant::now().into_std())).max();
        state.reading.bytes[direction as usize] += piece.len() as u64;
        (piece, delay.unwrap_or_default())
    }
}

/// A body that is charged to a [`RequestMeter`].
#[derive(Debug)]
pub(crate) struct MeteredBody<B> {
    body: B,
    meter: RequestMeter,
    direction: BodyDirection,
    /// The piece that is held back, and the rest of its frame.
    delayed: Option<(Bytes, Pin<Box<Sleep>>)>,
    rest: Bytes,
}

impl<B> MeteredBody<B> {
    pub(crate) const fn new(body: B, meter: RequestMeter, direction: BodyDirection) -> Self {
        Self { body, meter, direction, delayed: None, rest: Bytes::new() }
    }

    fn buffered(&self) -> u64 {
        (self.rest.len() + self.delayed.as_ref().map_or(0, |(piece, _)| piece.len())) as u64
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        if this.delayed.is_none() {
            if this.rest.is_empty() {
                match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                    Some(Ok(frame)) if frame.is_data() => this.rest = frame.into_data().unwrap_or_default(),
                    other => return Poll::Ready(other),
                }
            }
            let (piece, delay) = this.meter.charge(this.direction, &mut this.rest);
            if delay.is_zero() {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            this.delayed = Some((piece, Box::pin(tokio::time::sleep(delay))));
        }
        ready!(this.delayed.as_mut().expect("it was just set").1.as_mut().poll(context));
        Poll::Ready(this.delayed.take().map(|(piece, _)| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.buffered() == 0 && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint() + SizeHint::with_exact(self.buffered())
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full};
    use types::ByteSize;

    use super::*;
    use crate::sharing::limits::{LimitTable, S3Limit};

    #[tokio::test(start_paused = true)]
    async fn body_arrives_whole_at_the_lower_bandwidth() {
        let meter = RequestMeter::default();
        for (kind, mib) in [(LimitKind::User, 4), (LimitKind::Bucket, 1)] {
            let limit = S3Limit { requests: None, bandwidth: Some(ByteSize::mib(mib)) };
            let allowance = LimitTable::new(&[("*".to_owned(), limit)].into()).allowance("a", None);
            meter.limit(kind, allowance.expect("there is a default")).expect("nothing is used");
        }
        let content = Bytes::from_iter((0..=5_u32 << 20).map(|index| (index % 251) as u8));
        let started = Instant::now();
        let mut body = MeteredBody::new(Full::new(content.clone()), meter.clone(), BodyDirection::Sent);
        let mut received = Vec::new();
        while !body.is_end_stream() {
            assert_eq!(body.size_hint().exact(), Some((content.len() - received.len()) as u64));
            received
                .extend_from_slice(&body.frame().await.expect("a frame").expect("no error").into_data().expect("data"));
        }
        assert!(received == content);
        assert_eq!(started.elapsed().as_millis() / 100, 40, "the first second is a burst");
        assert_eq!(meter.finish(false).bytes, [0, content.len() as u64]);
    }
}
