//! The queue of requests between the kernel and a daemon. It outlives the daemon, as with a keeper.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::c_int;
use std::ops::Range;
use std::sync::mpsc;
use std::time::Duration;

use tracing::trace;

use super::monitor::Monitor;
use super::protocol::{Arguments, Opcode};

/// A request that takes longer counts as waiting, and may delay invalidations.
const SLOW_REQUEST: Duration = Duration::from_millis(300);

pub(super) type Reply = Result<Vec<u8>, c_int>;

#[derive(Debug, Default)]
pub(super) struct Connection(Monitor<Queues>);

#[derive(Debug, Default)]
struct Queues {
    last_unique: u64,
    last_request: Duration,
    unread: VecDeque<(u64, Vec<u8>)>,
    pending: BTreeMap<u64, PendingRequest>,
    /// The times during which caches were not kept up to date.
    delays: Vec<Range<Duration>>,
}

#[derive(Debug)]
struct PendingRequest {
    opcode: Opcode,
    node: u64,
    sent: Duration,
    reply: mpsc::Sender<Reply>,
}

impl PendingRequest {
    /// Returns whether the kernel holds a lock of a page or of the directory, for which invalidations wait.
    const fn blocks_invalidations(&self) -> bool {
        use Opcode::{Create, Lookup, Read, Rename, Unlink, Write};
        matches!(self.opcode, Lookup | Create | Rename | Unlink | Read | Write)
    }
}

impl Connection {
    /// Queues a request without waiting for its reply.
    pub(super) fn send(&self, opcode: Opcode, node: u64, arguments: Arguments) -> mpsc::Receiver<Reply> {
        let (sent, (reply, receiver)) = (virtual_os::now(), mpsc::channel());
        self.0.change(|queues| {
            queues.last_unique += 2;
            queues.last_request = sent;
            let unique = queues.last_unique;
            let request = (unique, arguments.into_request(opcode, unique, node));
            if opcode == Opcode::Init {
                queues.unread.push_front(request)
            } else {
                queues.unread.push_back(request)
            }
            if opcode != Opcode::Forget {
                queues.pending.insert(unique, PendingRequest { opcode, node, sent, reply });
            }
        });
        receiver
    }

    pub(super) fn call(&self, opcode: Opcode, node: u64, arguments: Arguments) -> Reply {
        trace!(?opcode, node, "request");
        let reply = self.send(opcode, node, arguments).recv().expect("every request is completed");
        trace!(?opcode, node, result = ?reply.as_ref().map(Vec::len), "reply");
        reply
    }

    /// Waits for the next request.
    pub(super) fn read(&self) -> Vec<u8> {
        self.0.wait_for(|queues| queues.unread.pop_front()).1
    }

    /// Delivers a reply. Returns the node of the request if that is a release.
    pub(super) fn complete(&self, unique: u64, reply: Reply) -> Result<Option<u64>, c_int> {
        let request = self.0.with(|queues| queues.pending.remove(&unique)).ok_or(libc::ENOENT)?;
        let time = request.sent..virtual_os::now();
        if request.blocks_invalidations() && time.end - time.start > SLOW_REQUEST {
            self.add_delay(time);
        }
        // No thread waits for the reply to a release.
        let _ = request.reply.send(reply);
        Ok((request.opcode == Opcode::Release).then_some(request.node))
    }

    /// Fails the requests that a daemon had read when it ended. The others wait for its successor. Returns the nodes of
    /// the failed releases.
    pub(super) fn abort_read_requests(&self) -> Vec<u64> {
        let read: Vec<u64> = self.0.with(|queues| {
            queues
                .unread
                .retain(|(unique, _)| queues.pending.get(unique).is_none_or(|request| request.opcode != Opcode::Init));
            let is_read = |unique: &u64| queues.unread.iter().all(|(other, _)| other != unique);
            queues.pending.keys().copied().filter(is_read).collect()
        });
        let abort = |unique| self.complete(unique, Err(libc::ECONNABORTED)).expect("the request is pending");
        read.into_iter().filter_map(abort).collect()
    }

    pub(super) fn last_request(&self) -> Duration {
        self.0.with(|queues| queues.last_request)
    }

    pub(super) fn add_delay(&self, time: Range<Duration>) {
        self.0.with(|queues| queues.delays.push(time));
    }

    /// Returns the time before which all changes must have reached the caches at `now`, if they may lag by `bound`
    /// and stand still during delays.
    pub(super) fn fresh_as_of(&self, now: Duration, bound: Duration) -> Duration {
        let delays: Vec<_> = self.0.with(|queues| {
            let waiting = queues.pending.values().filter(|request| request.blocks_invalidations());
            let waiting = waiting.map(|request| request.sent..now).filter(|time| time.start + SLOW_REQUEST < now);
            waiting.chain(queues.delays.iter().cloned()).collect()
        });
        let mut since = now;
        while let Some(delay) = delays.iter().find(|delay| delay.start < since && since < delay.end + bound) {
            since = delay.start;
        }
        since.saturating_sub(bound)
    }
}
