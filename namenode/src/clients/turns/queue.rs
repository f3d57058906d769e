//! Decides whose requests start next. It does no IO, and is given the time.
//!
//! Each user has a *virtual time*, the sum of the costs of its requests. While the work in progress is below a *window*, the waiting
//! user with the earliest virtual time gets a *turn*: some of its requests on one of its streams. A turn is charged by an estimate, and
//! corrected when it ends. This is start-time fair queuing.
//!
//! 1. Users who keep requests waiting get equal time, whatever their number of streams and the cost of their requests.
//! 2. A user who takes little time does not wait for the window.
//! 3. Nothing waits while the window has room, and a request that is larger than the window passes alone.
//! 4. An idle user saves up at most [`TOLERANCE`], and a debt is at most [`MAX_DEBT`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// The upper limit of the window of one thread while it is shared. Below it, the window is the latency of an idle pipeline: less would
/// leave the thread idle, and more would only make others wait.
const MAX_WINDOW: Duration = Duration::from_millis(25);
/// The window of a lone user is this many latencies, and at least [`MAX_WINDOW`]. Larger batches gain nothing, and the first request of
/// another user waits this long.
const LONE_LATENCIES: u32 = 8;
const MAX_LONE_WINDOW: Duration = Duration::from_millis(200);
/// The time for which a measurement of the latency is used, and half of it.
const LATENCY_PERIOD: Duration = Duration::from_secs(5);
/// The time that the messages of a turn take on the RPC threads, whatever its size. It takes room in the window, but is not charged,
/// so that rates do not depend on how a user's requests are batched.
const TURN_OVERHEAD: Duration = Duration::from_micros(100);
/// The estimated cost of the first request of a user, and the least that any request is charged.
const FIRST_ESTIMATE: Duration = Duration::from_micros(50);
const MIN_COST: Duration = Duration::from_micros(2);
/// The error that is accepted in a user's times. It covers a time slice of the operating system, which a measured cost may include.
const TOLERANCE: Duration = Duration::from_millis(10);
/// The longest that one expensive request makes its user yield to each other user. It is far below the timeouts of clients.
const MAX_DEBT: Duration = Duration::from_secs(1);
/// A user is light while it takes less than one thread divided by this.
const LIGHT_DIVISOR: u32 = 8;
/// The time after which an idle user is forgotten.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The right of a stream to start some requests of a user. It must be passed to [`TurnQueue::finish`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TurnGrant {
    pub(super) stream: u64,
    pub(super) user: u32,
    pub(super) count: usize,
    /// The time for which the turn may run, if it can be interrupted.
    pub(super) quantum: Duration,
    /// Whether it did not have to wait for the window.
    pub(super) is_light: bool,
    estimate: Duration,
}

/// The use that a stream has made of a turn.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TurnOutcome {
    pub(super) count: usize,
    /// The time that the requests have taken; `None` if they were refused or not measured.
    pub(super) cost: Option<Duration>,
    /// The time from the start of the turn to its end.
    pub(super) elapsed: Duration,
}

#[derive(Debug)]
pub(super) struct TurnQueue {
    /// The number of threads that work on the requests.
    threads: u32,
    /// The lower limit of the window of one thread.
    min_window: Duration,
    pub(super) is_shared: bool,
    users: BTreeMap<u32, QueuedUser>,
    /// The users who have waiting requests, by virtual time.
    order: BTreeSet<(Duration, u32)>,
    /// The virtual time of the latest turn that has waited for the window.
    virtual_time: Duration,
    /// The estimated time of the turns in progress.
    running: Duration,
    /// The lowest latency without the cost of the turn itself, in the previous and in the current period.
    latencies: [Option<Duration>; 2],
    period_start: Instant,
    /// The average cost of a request of any user.
    estimate: Duration,
}

#[derive(Debug)]
struct QueuedUser {
    virtual_time: Duration,
    /// The average cost of its requests.
    estimate: Duration,
    running: Duration,
    /// The time until which its finished turns would last at the rate of a light user.
    busy_until: Instant,
    /// The number of waiting requests of each stream, and the order in which these streams are served.
    counts: BTreeMap<u64, usize>,
    streams: VecDeque<u64>,
}

impl QueuedUser {
    /// Takes up to `count` requests from the waiting ones of a stream.
    fn remove(&mut self, stream: u64, count: usize) {
        match self.counts.get_mut(&stream) {
            Some(waiting) if *waiting > count => *waiting -= count,
            Some(_) => {
                self.counts.remove(&stream);
                let position = self.streams.iter().rposition(|other| *other == stream);
                self.streams.remove(position.expect("a stream with waiting requests is in line"));
            }
            None => {}
        }
    }

    fn requests_within(&self, time: Duration) -> usize {
        (time.div_duration_f64(self.estimate) as usize).max(1)
    }
}

fn times(cost: Duration, count: usize) -> Duration {
    cost.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

/// Moves an average a quarter of the way to a sample.
fn blend(average: &mut Duration, sample: Duration) {
    *average = (*average * 3 + sample) / 4;
}

impl TurnQueue {
    pub(super) const fn new(threads: u32, min_window: Duration, now: Instant) -> Self {
        Self {
            threads,
            min_window,
            is_shared: false,
            users: BTreeMap::new(),
            order: BTreeSet::new(),
            virtual_time: Duration::ZERO,
            running: Duration::ZERO,
            latencies: [None; 2],
            period_start: now,
            estimate: FIRST_ESTIMATE,
        }
    }

    /// Returns the time of one turn. Two turns fill the window of a thread, so that one can be prepared while the other runs.
    fn quantum(&self) -> Duration {
        let latency = self.latencies.into_iter().flatten().min().unwrap_or_default();
        let window = match self.is_shared {
            true => latency.clamp(self.min_window, MAX_WINDOW),
            false => (latency * LONE_LATENCIES).clamp(MAX_WINDOW, MAX_LONE_WINDOW),
        };
        window / 2
    }

    fn window(&self) -> Duration {
        self.quantum() * 2 * self.threads
    }

    /// Returns the number of average requests that fill the window.
    pub(super) fn window_requests(&self) -> usize {
        self.window().div_duration_f64(self.estimate) as usize
    }

    pub(super) const fn running(&self) -> Duration {
        self.running
    }

    /// Returns the number of requests that wait for a turn.
    pub(super) fn waiting(&self) -> usize {
        self.order.iter().flat_map(|(_, user)| self.users[user].counts.values()).sum()
    }

    /// Queues requests. A light user gets a turn for the first of them at once (invariant 2).
    pub(super) fn add(&mut self, stream: u64, user: u32, count: usize, now: Instant) -> Option<TurnGrant> {
        let quantum = self.quantum();
        let has_room = self.running < self.window() * 2;
        let virtual_time = self.virtual_time;
        let light_count = self.update(user, now, |user| {
            let is_light = user.streams.is_empty()
                && user.busy_until <= now + TOLERANCE
                && user.virtual_time <= virtual_time + TOLERANCE
                && (user.running.is_zero() || user.running < quantum && has_room);
            let light_count = if is_light { count.min(user.requests_within(quantum)) } else { 0 };
            if count > light_count {
                let waiting = user.counts.entry(stream).or_default();
                user.streams.extend((*waiting == 0).then_some(stream));
                *waiting += count - light_count;
            }
            light_count
        });
        (light_count > 0).then(|| TurnGrant { is_light: true, ..self.start(stream, user, light_count, now) })
    }

    /// Returns the next turn, if the window has room.
    pub(super) fn next(&mut self, now: Instant) -> Option<TurnGrant> {
        let &(virtual_time, user) = self.order.first().filter(|_| self.running < self.window())?;
        self.virtual_time = self.virtual_time.max(virtual_time);
        let quantum = self.quantum();
        let (stream, count) = self.update(user, now, |user| {
            let stream = user.streams[0];
            let count = user.counts[&stream].min(user.requests_within(quantum));
            user.streams.rotate_left(1);
            user.remove(stream, count);
            (stream, count)
        });
        Some(self.start(stream, user, count, now))
    }

    /// Returns a turn for queued requests that start out of order. They are charged like any others.
    pub(super) fn overtake(&mut self, stream: u64, user: u32, count: usize, now: Instant) -> TurnGrant {
        self.update(user, now, |user| user.remove(stream, count));
        self.start(stream, user, count, now)
    }

    /// Removes the waiting requests of a stream.
    pub(super) fn withdraw(&mut self, stream: u64, now: Instant) {
        let waiting_users = self.order.iter().map(|(_, user)| *user);
        for user in Vec::from_iter(waiting_users.filter(|user| self.users[user].counts.contains_key(&stream))) {
            self.update(user, now, |user| user.remove(stream, usize::MAX));
        }
    }

    /// Charges work that a user has caused outside a turn.
    pub(super) fn charge(&mut self, user: u32, cost: Duration, now: Instant) {
        self.update(user, now, |user| user.virtual_time += cost);
    }

    /// Ends a turn, and replaces its estimate with its cost.
    pub(super) fn finish(&mut self, grant: TurnGrant, outcome: TurnOutcome, now: Instant) {
        let TurnOutcome { count, cost, elapsed } = outcome;
        let charged = cost.unwrap_or_default().max(times(MIN_COST, count));
        let sample = cost.and_then(|_| charged.checked_div(u32::try_from(count).ok()?));
        self.running -= grant.estimate + TURN_OVERHEAD;
        self.update(grant.user, now, |user| {
            user.running -= grant.estimate + TURN_OVERHEAD;
            user.virtual_time = (user.virtual_time + charged).saturating_sub(grant.estimate);
            // The limit lets a user be light again soon after a flood.
            user.busy_until =
                (user.busy_until.max(now) + (charged + TURN_OVERHEAD) * LIGHT_DIVISOR).min(now + 2 * TOLERANCE);
            sample.into_iter().for_each(|sample| blend(&mut user.estimate, sample));
        });
        if now.duration_since(self.period_start) >= LATENCY_PERIOD {
            self.period_start = now;
            self.latencies = [self.latencies[1], None];
            self.users.retain(|_, user| {
                !user.streams.is_empty() || !user.running.is_zero() || now < user.busy_until + IDLE_TIME
            });
        }
        if let Some(sample) = sample {
            self.latencies[1] = self.latencies[1].into_iter().chain([elapsed.saturating_sub(charged)]).min();
            // A light user's single requests carry the whole cost of a batch.
            if !grant.is_light {
                blend(&mut self.estimate, sample);
            }
        }
    }

    fn start(&mut self, stream: u64, user: u32, count: usize, now: Instant) -> TurnGrant {
        let estimate = self.update(user, now, |user| {
            let estimate = times(user.estimate, count);
            user.virtual_time += estimate;
            user.running += estimate + TURN_OVERHEAD;
            estimate
        });
        self.running += estimate + TURN_OVERHEAD;
        TurnGrant { stream, user, count, quantum: self.quantum(), is_light: false, estimate }
    }

    /// Changes a user, and keeps its virtual time within the limits of invariant 4 and its place in the order current.
    fn update<T>(&mut self, uid: u32, now: Instant, change: impl FnOnce(&mut QueuedUser) -> T) -> T {
        let user = self.users.entry(uid).or_insert_with(|| QueuedUser {
            virtual_time: Duration::ZERO,
            estimate: FIRST_ESTIMATE,
            running: Duration::ZERO,
            busy_until: now,
            counts: BTreeMap::new(),
            streams: VecDeque::new(),
        });
        self.order.remove(&(user.virtual_time, uid));
        user.virtual_time = user.virtual_time.max(self.virtual_time.saturating_sub(TOLERANCE));
        let result = change(user);
        user.virtual_time = user.virtual_time.min(self.virtual_time + MAX_DEBT);
        if !user.streams.is_empty() {
            self.order.insert((user.virtual_time, uid));
        }
        result
    }
}

#[cfg(test)]
mod tests;
