//! Shares the apply thread and the reader threads among users.
//!
//! Requests wait in their streams, and only their numbers are queued here. The queues of the threads stay short, because a request
//! that has entered them cannot be passed. Nothing of this is replicated or configured.

mod queue;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use fair_share::RecentUsers;
use nonpoison::Mutex;
use tokio::sync::mpsc;

use self::queue::{TurnGrant, TurnOutcome, TurnQueue};

/// The time that the leader needs to free one entry of a removed tree.
pub(crate) const COST_OF_FREEING: Duration = Duration::from_micros(8);
/// The least window that clients are given. It keeps a gateway busy while the estimate of the costs is too high.
const MIN_COMMAND_WINDOW: usize = 8;
/// The least windows of the apply thread and of a reader thread. Smaller ones cost much throughput, and gain little latency. That of
/// queries is lower, because they take as long again on the RPC threads.
const MIN_WINDOWS: [Duration; 2] = [Duration::from_millis(1), Duration::from_micros(500)];

/// The kinds of request that wait for different threads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestLane {
    Commands,
    Queries,
}

const LANES: [RequestLane; 2] = [RequestLane::Commands, RequestLane::Queries];

type LaneGrant = (RequestLane, TurnGrant);

#[derive(Debug)]
pub(crate) struct TurnScheduler {
    state: Mutex<SchedulerState>,
    /// The value for `ReplyBatch::command_window`.
    command_window: AtomicU32,
}

#[derive(Debug)]
struct SchedulerState {
    users: RecentUsers,
    lanes: [TurnQueue; 2],
    streams: BTreeMap<u64, mpsc::UnboundedSender<LaneGrant>>,
}

impl TurnScheduler {
    pub(crate) fn new(reader_threads: usize) -> Self {
        let threads = [1, reader_threads as u32];
        let lanes = std::array::from_fn(|lane| TurnQueue::new(threads[lane], MIN_WINDOWS[lane], Instant::now()));
        let state = SchedulerState { users: RecentUsers::default(), lanes, streams: BTreeMap::new() };
        Self { state: Mutex::new(state), command_window: AtomicU32::new(0) }
    }

    /// Records that a user has sent requests. The window is short while several users do.
    pub(crate) fn record_activity(&self, user: u32, now: Instant) {
        self.state.lock().users.record(user, now);
    }

    pub(crate) fn is_shared(&self, now: Instant) -> bool {
        self.state.lock().users.is_shared(now)
    }

    pub(crate) fn command_window(&self) -> u32 {
        self.command_window.load(Ordering::Relaxed)
    }

    /// Returns the number of requests that wait for a turn.
    pub(crate) fn waiting(&self, lane: RequestLane) -> usize {
        self.state.lock().lanes[lane as usize].waiting()
    }

    /// Returns the time of the commands in progress, or `None` if no user is active.
    pub(crate) fn running_commands(&self, now: Instant) -> Option<Duration> {
        let state = self.state.lock();
        state.users.is_active(now).then(|| state.lanes[RequestLane::Commands as usize].running())
    }

    /// Charges work that a command leaves to the leader's tasks.
    pub(crate) fn charge(&self, user: u32, cost: Duration) {
        self.state.lock().lanes[RequestLane::Commands as usize].charge(user, cost, Instant::now());
    }

    /// Changes a queue, and then hands out the turns that fit. Those of the stream `caller` go to its list, which spares it a wake-up.
    fn update<T>(
        &self,
        lane: RequestLane,
        mut caller: Option<(u64, &mut VecDeque<LaneGrant>)>,
        change: impl FnOnce(&mut TurnQueue, Instant) -> T,
    ) -> T {
        let now = Instant::now();
        let SchedulerState { users, lanes, streams } = &mut *self.state.lock();
        let queue = &mut lanes[lane as usize];
        queue.is_shared = users.is_shared(now);
        let result = change(queue, now);
        while let Some(grant) = queue.next(now) {
            match &mut caller {
                Some((stream, ready)) if *stream == grant.stream => ready.push_back((lane, grant)),
                // It is sent under the lock, so that none arrives after its stream has withdrawn.
                _ => streams[&grant.stream].send((lane, grant)).expect("a stream withdraws before it ends"),
            }
        }
        if lane == RequestLane::Commands {
            let window = if queue.is_shared { queue.window_requests().max(MIN_COMMAND_WINDOW) } else { 0 };
            self.command_window.store(u32::try_from(window).unwrap_or(u32::MAX), Ordering::Relaxed);
        }
        result
    }
}

/// A turn in progress. It ends when it is dropped, which must not wait for the client.
#[derive(Debug)]
pub(crate) struct Turn {
    scheduler: Arc<TurnScheduler>,
    pub(crate) lane: RequestLane,
    grant: TurnGrant,
    pub(crate) started: Instant,
    outcome: Mutex<TurnOutcome>,
}

impl Turn {
    pub(crate) const fn user(&self) -> u32 {
        self.grant.user
    }

    /// Returns the number of requests that may start. Some may have started out of order since the grant.
    pub(crate) const fn count(&self) -> usize {
        self.grant.count
    }

    pub(crate) const fn quantum(&self) -> Duration {
        self.grant.quantum
    }

    pub(crate) const fn is_light(&self) -> bool {
        self.grant.is_light
    }

    /// Adds requests that have used the turn, and the time that they have taken if it was measured.
    pub(crate) fn record(&self, count: usize, cost: Option<Duration>) {
        let mut outcome = self.outcome.lock();
        outcome.count += count;
        outcome.cost = cost.map(|cost| cost + outcome.cost.unwrap_or_default()).or(outcome.cost);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let outcome = *self.outcome.lock();
        self.scheduler.update(self.lane, None, |queue, now| {
            queue.finish(self.grant, TurnOutcome { elapsed: now.duration_since(self.started), ..outcome }, now);
        });
    }
}

/// The requests of one stream for turns.
#[derive(Debug)]
pub(crate) struct StreamTurns {
    scheduler: Arc<TurnScheduler>,
    stream: u64,
    grants: mpsc::UnboundedReceiver<LaneGrant>,
    ready: VecDeque<LaneGrant>,
    /// The number of waiting requests of each user, in each lane.
    waiting: [BTreeMap<u32, usize>; 2],
    is_paused: [bool; 2],
}

impl StreamTurns {
    pub(crate) fn new(scheduler: Arc<TurnScheduler>, stream: u64) -> Self {
        let (sender, grants) = mpsc::unbounded_channel();
        scheduler.state.lock().streams.insert(stream, sender);
        Self { scheduler, stream, grants, ready: VecDeque::new(), waiting: Default::default(), is_paused: [false; 2] }
    }

    /// Requests turns for further requests of a user.
    pub(crate) fn request(&mut self, lane: RequestLane, user: u32, count: usize) {
        *self.waiting[lane as usize].entry(user).or_default() += count;
        if !self.is_paused[lane as usize] {
            self.enqueue(lane, user, count);
        }
    }

    fn enqueue(&mut self, lane: RequestLane, user: u32, count: usize) {
        let stream = self.stream;
        let add = |queue: &mut TurnQueue, now| queue.add(stream, user, count, now);
        if let Some(grant) = self.scheduler.update(lane, Some((stream, &mut self.ready)), add) {
            self.ready.push_front((lane, grant));
        }
    }

    pub(crate) fn waiting(&self, lane: RequestLane, user: u32) -> usize {
        self.waiting[lane as usize].get(&user).copied().unwrap_or(0)
    }

    /// Records that requests have left the stream's queue.
    pub(crate) fn record_start(&mut self, lane: RequestLane, user: u32, count: usize) {
        let left = self.waiting(lane, user) - count;
        let waiting = &mut self.waiting[lane as usize];
        if left == 0 {
            waiting.remove(&user)
        } else {
            waiting.insert(user, left)
        };
    }

    /// Returns a turn for waiting commands that must start now.
    pub(crate) fn overtake(&mut self, user: u32, count: usize) -> Turn {
        let (lane, stream) = (RequestLane::Commands, self.stream);
        let overtake = |queue: &mut TurnQueue, now| queue.overtake(stream, user, count, now);
        let grant = self.scheduler.update(lane, Some((stream, &mut self.ready)), overtake);
        self.begin((lane, grant))
    }

    /// Returns a turn that was granted during a call of this stream.
    pub(crate) fn take_ready(&mut self) -> Option<Turn> {
        self.ready.pop_front().map(|grant| self.begin(grant))
    }

    /// Waits for a turn. It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Turn {
        let grant = self.grants.recv().await.expect("the scheduler keeps the sender");
        self.begin(grant)
    }

    fn begin(&self, (lane, grant): LaneGrant) -> Turn {
        Turn { scheduler: Arc::clone(&self.scheduler), lane, grant, started: Instant::now(), outcome: Mutex::default() }
    }

    /// Gives up the places and the unused turns of a lane. A stream that cannot use its turns would keep the window from all others.
    pub(crate) fn pause(&mut self, lane: RequestLane) {
        if std::mem::replace(&mut self.is_paused[lane as usize], true) {
            return;
        }
        let Self { scheduler, stream, grants, ready, .. } = self;
        scheduler.update(lane, None, |queue, now| {
            queue.withdraw(*stream, now);
            ready.extend(std::iter::from_fn(|| grants.try_recv().ok()));
            for (_, grant) in ready.iter().filter(|(other, _)| *other == lane) {
                queue.finish(*grant, TurnOutcome::default(), now);
            }
        });
        ready.retain(|(other, _)| *other != lane);
    }

    pub(crate) fn pause_all(&mut self) {
        LANES.into_iter().for_each(|lane| self.pause(lane));
    }

    pub(crate) fn resume(&mut self, lane: RequestLane) {
        if std::mem::replace(&mut self.is_paused[lane as usize], false) {
            for (user, count) in self.waiting[lane as usize].clone() {
                self.enqueue(lane, user, count);
            }
        }
    }
}

impl Drop for StreamTurns {
    fn drop(&mut self) {
        self.pause_all();
        self.scheduler.state.lock().streams.remove(&self.stream);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const LANE: RequestLane = RequestLane::Commands;

    fn take_all(turns: &mut StreamTurns) -> Vec<Turn> {
        std::iter::from_fn(|| turns.take_ready().or_else(|| turns.next().now_or_never())).collect()
    }

    #[test]
    fn stream_that_pauses_or_ends_leaves_the_window_to_others() {
        let scheduler = Arc::new(TurnScheduler::new(2));
        let [mut stalled, mut other] = [1, 2].map(|stream| StreamTurns::new(scheduler.clone(), stream));
        stalled.request(LANE, 7, 1_000_000);
        other.request(LANE, 7, 1);
        assert!(take_all(&mut other).is_empty(), "the window is full");
        stalled.pause_all();
        assert_eq!(take_all(&mut other).len(), 1);
        stalled.resume(LANE);
        other.request(LANE, 7, 1);
        assert!(take_all(&mut other).is_empty());
        drop(stalled);
        assert_eq!(take_all(&mut other).len(), 1);
        assert_eq!(scheduler.waiting(LANE), 0);
        assert_eq!(scheduler.state.lock().lanes[LANE as usize].running(), Duration::ZERO);
    }
}
