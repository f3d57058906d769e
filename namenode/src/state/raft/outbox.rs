//! The queues of outgoing Raft messages, one per member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use nonpoison::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use protobuf::Message as _;
use raft::eraftpb::Message;
use tokio::sync::mpsc;
use tracing::error;

use super::RaftInput;
use crate::queue::Sender;

/// The limits on the messages and the bytes queued for one member. Further messages are dropped, and Raft resends them.
const QUEUE_CAPACITY: usize = 4096;
const QUEUE_BYTES: usize = 64 << 20;

/// The receiving end of a member's queue, which its connection reads.
#[derive(Debug)]
pub(crate) struct PeerQueue {
    messages: mpsc::Receiver<Vec<u8>>,
    bytes: Arc<AtomicUsize>,
}

impl PeerQueue {
    /// Waits for messages, appends up to `limit` to `buffer`, and returns their number, or 0 if the queue is closed.
    /// Cancel-safe.
    pub(crate) async fn take(&mut self, buffer: &mut Vec<Vec<u8>>, limit: usize) -> usize {
        let count = self.messages.recv_many(buffer, limit).await;
        let bytes: usize = buffer[buffer.len() - count..].iter().map(Vec::len).sum();
        self.bytes.fetch_sub(bytes, Ordering::AcqRel);
        count
    }

    /// Discards the queued messages, which are stale after a broken connection.
    pub(crate) fn clear(&mut self) {
        while let Ok(message) = self.messages.try_recv() {
            self.bytes.fetch_sub(message.len(), Ordering::AcqRel);
        }
    }
}

struct PeerQueueSender {
    queue: mpsc::Sender<Vec<u8>>,
    bytes: Arc<AtomicUsize>,
}

/// Yields each new queue with its member's id, so that a connection can be started for it.
pub(crate) type NewPeerQueues = mpsc::UnboundedReceiver<(u64, PeerQueue)>;

pub(crate) struct Outbox {
    /// The queue of each member to which a message was ever sent.
    peers: Mutex<BTreeMap<u64, PeerQueueSender>>,
    new_queues: mpsc::UnboundedSender<(u64, PeerQueue)>,
    inputs: Sender<RaftInput>,
    lost_messages: Counter,
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbox").field("peers", &self.peers().len()).finish_non_exhaustive()
    }
}

impl Outbox {
    /// Creates an outbox. A member's queue is created with its first message, and again if the receiver was dropped.
    pub(crate) fn new(inputs: Sender<RaftInput>, lost_messages: Counter) -> (Self, NewPeerQueues) {
        let (new_queues, queues) = mpsc::unbounded_channel();
        (Self { peers: Mutex::default(), new_queues, inputs, lost_messages }, queues)
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<u64, PeerQueueSender>> {
        self.peers.lock()
    }

    fn open(&self, node: u64) -> PeerQueueSender {
        let (queue, messages) = mpsc::channel(QUEUE_CAPACITY);
        let bytes = Arc::new(AtomicUsize::new(0));
        // The send fails only during shutdown.
        let _ = self.new_queues.send((node, PeerQueue { messages, bytes: bytes.clone() }));
        PeerQueueSender { queue, bytes }
    }

    pub(super) fn send(&self, messages: Vec<Message>) {
        let mut peers = self.peers();
        for message in messages {
            let node = message.to;
            if peers.get(&node).is_none_or(|peer| peer.queue.is_closed()) {
                peers.insert(node, self.open(node));
            }
            let peer = peers.get(&node).expect("checked above");
            let bytes = match message.write_to_bytes() {
                Ok(bytes) => bytes,
                Err(error) => {
                    error!(%error, "cannot encode a raft message");
                    continue;
                }
            };
            let length = bytes.len();
            let has_capacity = peer.bytes.fetch_add(length, Ordering::AcqRel) + length <= QUEUE_BYTES;
            if !has_capacity || peer.queue.try_send(bytes).is_err() {
                peer.bytes.fetch_sub(length, Ordering::AcqRel);
                self.lost_messages.inc();
                self.report_unreachable(node);
            }
        }
    }

    /// Reports that messages to a member are being dropped. Never blocks, because the caller may be the raft thread
    /// itself.
    fn report_unreachable(&self, node: u64) {
        let _ = self.inputs.try_send(RaftInput::Unreachable(node));
    }
}
