//! Computes the MD5 of large bodies on shared threads.
//!
//! While there are enough threads, each batch is hashed at once and alone. With more bodies, a batch waits until the lanes are full or
//! some body needs its result. Its body receives the next batch meanwhile, so the wait costs nothing.

use std::collections::VecDeque;
use std::num::NonZero;
use std::sync::Arc;

use bytes::Bytes;
use md5_many::Md5State;
use nonpoison::Mutex;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::lanes::{LANES, MIN_BODIES, Md5Input, hash_together};

/// The maximum number of bodies, each of which keeps two batches in memory. The others are hashed on their own tasks.
const MAX_BODIES: usize = 3 * LANES;

/// A digest thread exited unexpectedly.
#[derive(Debug, thiserror::Error)]
#[error("the digest of a body was lost")]
pub(crate) struct DigestThreadError;

/// The threads and the queue. A thread is taken from the runtime only while batches are due.
pub(super) struct Md5Pool {
    max_threads: usize,
    queue: Mutex<BatchQueue>,
}

#[derive(Default)]
struct BatchQueue {
    batches: VecDeque<(Md5Input, oneshot::Sender<Md5State>)>,
    /// The number of batches at the front that may not wait for others.
    due: usize,
    bodies: usize,
    threads: usize,
}

/// The MD5 of one body, of which at most one batch is in the pool.
pub(super) struct PooledMd5 {
    pool: Arc<Md5Pool>,
    /// The state before the running batch.
    state: Md5State,
    running: Option<oneshot::Receiver<Md5State>>,
}

impl Md5Pool {
    /// Leaves half of the processors to the rest of an upload.
    pub(super) fn for_this_machine() -> Arc<Self> {
        Self::new(std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2))
    }

    fn new(max_threads: usize) -> Arc<Self> {
        Arc::new(Self { max_threads, queue: Mutex::default() })
    }

    /// Continues a digest in the pool, unless that is full.
    pub(super) fn join(self: &Arc<Self>, state: Md5State) -> Option<PooledMd5> {
        let mut queue = self.queue.lock();
        (queue.bodies < MAX_BODIES).then(|| {
            queue.bodies += 1;
            PooledMd5 { pool: Arc::clone(self), state, running: None }
        })
    }

    fn submit(self: &Arc<Self>, input: Md5Input) -> oneshot::Receiver<Md5State> {
        let (sender, result) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.batches.push_back((input, sender));
        let has_few_bodies = queue.bodies <= self.max_threads.max(MIN_BODIES - 1);
        let is_due = has_few_bodies || queue.batches.len() - queue.due >= LANES;
        drop(queue);
        if is_due {
            self.expedite();
        }
        result
    }

    /// Makes all queued batches due.
    fn expedite(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        queue.due = queue.batches.len();
        if queue.due > 0 && queue.threads < self.max_threads {
            queue.threads += 1;
            drop(queue);
            let thread = PoolThread { pool: Arc::clone(self), is_counted: true };
            tokio::task::spawn_blocking(move || thread.run());
        }
    }
}

struct PoolThread {
    pool: Arc<Md5Pool>,
    is_counted: bool,
}

impl PoolThread {
    fn run(mut self) {
        while let Some((mut inputs, senders)) = self.next_group() {
            hash_together(&mut inputs);
            for (input, sender) in inputs.iter().zip(senders) {
                // The upload may have ended.
                let _ = sender.send(input.state);
            }
        }
    }

    /// Takes the next batches, or leaves the pool. One lock covers both, so that no due batch is left without a thread.
    fn next_group(&mut self) -> Option<(Vec<Md5Input>, Vec<oneshot::Sender<Md5State>>)> {
        let mut queue = self.pool.queue.lock();
        if queue.due == 0 {
            queue.threads -= 1;
            self.is_counted = false;
            return None;
        }
        let count = queue.batches.len().min(LANES);
        queue.due = queue.due.saturating_sub(count);
        Some(queue.batches.drain(..count).unzip())
    }
}

/// After a panic or the end of its runtime, a thread fails the queued batches, which might have no other.
impl Drop for PoolThread {
    fn drop(&mut self) {
        if self.is_counted {
            let mut queue = self.pool.queue.lock();
            queue.threads -= 1;
            queue.due = 0;
            queue.batches.clear();
        }
    }
}

impl PooledMd5 {
    /// Waits for the previous batch, and submits this one.
    pub(super) async fn push(&mut self, chunks: Vec<Bytes>) -> Result<(), DigestThreadError> {
        let state = self.state().await?;
        self.running = Some(self.pool.submit(Md5Input { state, chunks }));
        Ok(())
    }

    /// Returns the state after all batches.
    pub(super) async fn state(&mut self) -> Result<Md5State, DigestThreadError> {
        if let Some(mut running) = self.running.take() {
            self.state = match running.try_recv() {
                Ok(state) => state,
                Err(TryRecvError::Empty) => {
                    self.pool.expedite();
                    running.await.map_err(|_| DigestThreadError)?
                }
                Err(TryRecvError::Closed) => return Err(DigestThreadError),
            };
        }
        Ok(self.state)
    }
}

impl Drop for PooledMd5 {
    fn drop(&mut self) {
        let mut queue = self.pool.queue.lock();
        queue.bodies -= 1;
        // No body may come to expedite an abandoned batch, which would keep its memory.
        if self.running.take().is_some()
            && let Some(position) = queue.batches.iter().position(|(_, sender)| sender.is_closed())
        {
            queue.batches.remove(position);
            queue.due -= usize::from(position < queue.due);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use md5::{Digest as _, Md5};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn concurrent_bodies_get_their_own_digests() {
        for (threads, bodies) in [(1, 1), (1, 3), (1, LANES + 1), (3, MAX_BODIES)] {
            let pool = Md5Pool::new(threads);
            let upload = |number: usize| {
                let mut md5 = pool.join(Md5State::new()).expect("the pool has room");
                tokio::spawn(async move {
                    let chunk = Bytes::from(vec![number as u8; 1000 + number]);
                    for _ in 0..=number {
                        md5.push(vec![chunk.clone(); 2]).await.expect("the pool runs");
                    }
                    let expected: [u8; 16] = Md5::digest(chunk.repeat(2 * number + 2)).into();
                    assert_eq!(md5.state().await.expect("the pool runs").finalize(), expected);
                })
            };
            join_all((0..bodies).map(upload)).await.into_iter().for_each(|result| result.expect("the digest matches"));
        }
    }

    #[tokio::test]
    async fn lost_thread_fails_the_queued_bodies_and_is_replaced() {
        let pool = Md5Pool::new(1);
        let mut bodies = [(); MIN_BODIES].map(|()| pool.join(Md5State::new()).expect("the pool has room"));
        bodies[0].push(vec![Bytes::from_static(b"lost")]).await.expect("the batch waits for others");
        pool.queue.lock().threads += 1;
        drop(PoolThread { pool: Arc::clone(&pool), is_counted: true });
        assert!(bodies[0].state().await.is_err());
        bodies[1].push(vec![Bytes::from_static(b"later")]).await.expect("the pool runs");
        let expected: [u8; 16] = Md5::digest(b"later").into();
        assert_eq!(bodies[1].state().await.expect("the pool runs").finalize(), expected);
    }

    #[tokio::test]
    async fn abandoned_body_frees_its_batch_and_its_place() {
        let pool = Md5Pool::new(1);
        let mut bodies = Vec::from_iter(std::iter::from_fn(|| pool.join(Md5State::new())));
        assert_eq!(bodies.len(), MAX_BODIES);
        let chunk = Bytes::from(vec![1; 100]);
        bodies[0].push(vec![chunk.clone()]).await.expect("the pool runs");
        assert!(!chunk.is_unique(), "the batch waits for others");
        bodies.swap_remove(0);
        assert!(chunk.is_unique() && pool.join(Md5State::new()).is_some());
    }
}
