//! A stream that times out if no byte is read or written for too long, whichever side is at fault.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use crate::head::ReadCount;

pub(crate) struct IdleTimeoutStream<S> {
    stream: S,
    timeout: Duration,
    deadline: Pin<Box<Sleep>>,
    reads: ReadCount,
}

impl<S> IdleTimeoutStream<S> {
    pub(crate) fn new(stream: S, timeout: Duration, reads: ReadCount) -> Self {
        Self { stream, timeout, deadline: Box::pin(tokio::time::sleep(timeout)), reads }
    }

    /// Returns `poll`, or a timeout error if it is pending past the deadline. Any progress resets the deadline.
    fn enforce_timeout<T>(&mut self, context: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match poll {
            Poll::Ready(result) => {
                let deadline = Instant::now() + self.timeout;
                self.deadline.as_mut().reset(deadline);
                Poll::Ready(result)
            }
            Poll::Pending => match self.deadline.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
                Poll::Pending => Poll::Pending,
            },
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for IdleTimeoutStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_read(context, buffer);
        if poll.is_ready() {
            self.reads.add();
        }
        self.enforce_timeout(context, poll)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for IdleTimeoutStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.enforce_timeout(context, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.enforce_timeout(context, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(context);
        self.enforce_timeout(context, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(context);
        self.enforce_timeout(context, poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test(start_paused = true)]
    async fn silent_peer_times_out_but_slow_peer_does_not() {
        let (mut peer, stream) = tokio::io::duplex(64);
        let mut stream = IdleTimeoutStream::new(stream, Duration::from_secs(10), ReadCount::default());
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_secs(8)).await;
            peer.write_all(b"x").await.expect("the write succeeds");
            assert_eq!(stream.read_u8().await.expect("the read completes before the timeout"), b'x');
        }
        let error = stream.read_u8().await.expect_err("an idle read must time out");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn blocked_vectored_write_times_out() {
        let (_peer, stream) = tokio::io::duplex(4);
        let mut stream = IdleTimeoutStream::new(stream, Duration::from_secs(10), ReadCount::default());
        let slices = [IoSlice::new(b"ab"), IoSlice::new(b"cd")];
        assert!(stream.is_write_vectored());
        assert_eq!(stream.write_vectored(&slices).await.expect("the write succeeds"), 4);
        assert_eq!(
            stream.write_vectored(&slices).await.expect_err("a blocked write must time out").kind(),
            io::ErrorKind::TimedOut
        );
    }
}
