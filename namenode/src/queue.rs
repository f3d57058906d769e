//! Channels between the threads of a namenode, with metrics for their depth and waiting time.
//!
//! A receiver parks as soon as its channel is empty. The blocking calls of `crossbeam_channel` first spin and yield,
//! which takes several system calls for each message, and a whole time slice on a busy machine.

use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crossbeam_channel::{RecvError, RecvTimeoutError, SendError, TryRecvError, TrySendError};
use nonpoison::Mutex;
use telemetry::{QueueGauge, QueuedGuard};

pub(crate) struct Sender<T> {
    channel: crossbeam_channel::Sender<(T, QueuedGuard)>,
    queue: Arc<QueueGauge>,
    /// Declared after `channel`, so that the receivers which its drop wakes find the channel disconnected.
    waker: Arc<ReceiverWaker>,
}

pub(crate) struct Receiver<T> {
    channel: crossbeam_channel::Receiver<(T, QueuedGuard)>,
    parked: ParkedThreads,
}

/// The threads that wait for a message, with the most recent one last.
type ParkedThreads = Arc<Mutex<Vec<Thread>>>;

/// Lets a thread be woken for the messages of a channel while it is parked for another reason.
#[derive(Clone)]
pub(crate) struct WakeList(ParkedThreads);

impl WakeList {
    /// Runs `wait`, which may park the thread. Also returns whether a sender has chosen this thread for a message. No other thread was
    /// then woken, so the caller must receive the message or send another one.
    pub(crate) fn listen<R>(&self, wait: impl FnOnce() -> R) -> (R, bool) {
        let current = thread::current();
        let id = current.id();
        self.0.lock().push(current);
        let result = wait();
        let was_listed = self.0.lock().extract_if(.., |thread| thread.id() == id).count() > 0;
        (result, !was_listed)
    }
}

/// Wakes one receiver for each message, and all of them when the last sender is dropped.
struct ReceiverWaker(ParkedThreads);

impl ReceiverWaker {
    fn wake_one(&self) {
        // Release the lock first, because the woken thread takes it.
        let thread = self.0.lock().pop();
        if let Some(thread) = thread {
            thread.unpark();
        }
    }
}

impl Drop for ReceiverWaker {
    fn drop(&mut self) {
        self.0.lock().iter().for_each(Thread::unpark);
    }
}

/// Creates a channel that holds up to `capacity` messages, at least one.
pub(crate) fn bounded<T>(capacity: usize, queue: &Arc<QueueGauge>) -> (Sender<T>, Receiver<T>) {
    assert!(capacity > 0, "a receiver is only woken for a queued message");
    channel(Some(capacity), queue)
}

/// Creates an unbounded channel. Its senders must limit the number of messages themselves.
pub(crate) fn unbounded<T>(queue: &Arc<QueueGauge>) -> (Sender<T>, Receiver<T>) {
    channel(None, queue)
}

fn channel<T>(capacity: Option<usize>, queue: &Arc<QueueGauge>) -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = capacity.map_or_else(crossbeam_channel::unbounded, crossbeam_channel::bounded);
    let parked = ParkedThreads::default();
    let waker = Arc::new(ReceiverWaker(Arc::clone(&parked)));
    (Sender { channel: sender, queue: Arc::clone(queue), waker }, Receiver { channel: receiver, parked })
}

impl<T> Sender<T> {
    pub(crate) fn send(&self, message: T) -> Result<(), SendError<T>> {
        self.channel.send((message, self.queue.enter())).map_err(|SendError((message, _))| SendError(message))?;
        self.waker.wake_one();
        Ok(())
    }

    pub(crate) fn try_send(&self, message: T) -> Result<(), TrySendError<T>> {
        self.channel.try_send((message, self.queue.enter())).map_err(|error| match error {
            TrySendError::Full((message, _)) => TrySendError::Full(message),
            TrySendError::Disconnected((message, _)) => TrySendError::Disconnected(message),
        })?;
        self.waker.wake_one();
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.channel.is_empty()
    }
}

impl<T> Receiver<T> {
    pub(crate) fn recv(&self) -> Result<T, RecvError> {
        self.recv_until(None).map_err(|_| RecvError)
    }

    pub(crate) fn try_recv(&self) -> Result<T, TryRecvError> {
        self.channel.try_recv().map(|(message, _)| message)
    }

    pub(crate) fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.recv_until(Instant::now().checked_add(timeout))
    }

    /// Waits for a message, but fails with [`TryRecvError::Empty`] if the thread is unparked without one.
    pub(crate) fn recv_until_unparked(&self) -> Result<T, TryRecvError> {
        let receive = || match self.try_recv() {
            Err(TryRecvError::Empty) => {
                thread::park();
                self.try_recv()
            }
            result => result,
        };
        self.wake_list().listen(receive).0
    }

    /// Waits until a message is queued, and leaves it there. It may return early.
    pub(crate) fn wait(&self, timeout: Duration) {
        self.wake_list().listen(|| {
            if self.channel.is_empty() {
                thread::park_timeout(timeout);
            }
        });
    }

    pub(crate) fn wake_list(&self) -> WakeList {
        WakeList(Arc::clone(&self.parked))
    }

    fn recv_until(&self, deadline: Option<Instant>) -> Result<T, RecvTimeoutError> {
        // The channel is checked under the lock, so the sender of any later message finds this thread in the list.
        let mut parked = self.parked.lock();
        loop {
            match self.try_recv() {
                Ok(message) => return Ok(message),
                Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
                Err(TryRecvError::Empty) => {}
            }
            let timeout = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if timeout == Some(Duration::ZERO) {
                return Err(RecvTimeoutError::Timeout);
            }
            parked.push(thread::current());
            drop(parked);
            timeout.map_or_else(thread::park, thread::park_timeout);
            parked = self.parked.lock();
            parked.retain(|thread| thread.id() != thread::current().id());
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { channel: self.channel.clone(), queue: Arc::clone(&self.queue), waker: Arc::clone(&self.waker) }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { channel: self.channel.clone(), parked: Arc::clone(&self.parked) }
    }
}

impl<T> std::fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sender").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl<T> std::fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Receiver")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn depth_counts_only_queued_messages() {
        let queue = Arc::new(QueueGauge::default());
        let (sender, receiver) = bounded(2, &queue);
        sender.send(1).expect("the channel has capacity");
        sender.try_send(2).expect("the channel has capacity");
        assert!(matches!(sender.try_send(3), Err(TrySendError::Full(3))));
        assert_eq!(queue.depth(), 2);
        assert_eq!((receiver.recv(), receiver.try_recv()), (Ok(1), Ok(2)));
        assert_eq!(queue.depth(), 0);
        sender.send(4).expect("the channel has capacity");
        drop((sender, receiver));
        assert_eq!(queue.depth(), 0, "a dropped channel is empty");
    }

    #[test]
    fn listener_is_woken_for_a_message_that_it_leaves_queued() {
        let (sender, receiver) = unbounded(&Arc::default());
        let (_idle_sender, idle) = unbounded::<()>(&Arc::default());
        let list = receiver.wake_list();
        assert_eq!(list.listen(|| ()), ((), false));
        let send_and_wait = || {
            sender.send(1).expect("the channel is open");
            idle.recv_until_unparked()
        };
        assert_eq!(list.listen(send_and_wait), (Err(TryRecvError::Empty), true));
        receiver.wait(Duration::MAX);
        assert_eq!(receiver.recv_until_unparked(), Ok(1));
        assert!(receiver.parked.lock().is_empty() && idle.parked.lock().is_empty());
    }

    #[test]
    fn each_message_wakes_one_receiver_and_disconnection_wakes_all() {
        const DEADLINE: Duration = Duration::from_secs(60);
        let (sender, receiver) = unbounded(&Arc::default());
        let (result_sender, results) = crossbeam_channel::unbounded();
        for _ in 0..4 {
            let receiver = receiver.clone();
            let result_sender = result_sender.clone();
            thread::spawn(move || result_sender.send(receiver.recv()));
        }
        let start = Instant::now();
        while receiver.parked.lock().len() < 4 {
            assert!(start.elapsed() < DEADLINE, "the receivers do not park");
            thread::yield_now();
        }
        // A receiver that has timed out must not use up a wake-up.
        assert_eq!(receiver.recv_timeout(Duration::from_millis(1)), Err(RecvTimeoutError::Timeout));
        let next_two = || [(); 2].map(|()| results.recv_timeout(DEADLINE).expect("a receiver is woken"));
        sender.send(7).expect("the channel is open");
        sender.try_send(7).expect("the channel is open");
        assert_eq!(next_two(), [Ok(7); 2]);
        drop(sender);
        assert_eq!(next_two(), [Err(RecvError); 2]);
    }
}
